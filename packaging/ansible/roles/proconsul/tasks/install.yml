---
- name: Create the directories
  ansible.builtin.file:
    path: "{{ item }}"
    state: directory
    owner: root
    group: proconsul
    mode: "{{ '0750' if item is match('/etc') else '0755' }}"
  loop: [/etc/proconsul, "/etc/proconsul/{{ proconsul_folder }}", /etc/proconsul.d, /usr/share/proconsul]
  when: "'FAILED open' in proconsul_comparison.stdout"

- name: Install the executable
  ansible.builtin.command: mv -f /usr/bin/proconsul.new /usr/bin/proconsul
  when: proconsul_has_new_executable
  changed_when: true

- name: Install the configuration and the unit
  ansible.builtin.copy:
    content: "{{ proconsul_files[item] | string }}"
    dest: "{{ item }}"
    owner: root
    group: proconsul
    mode: "{{ '0640' if item is match('/etc/proconsul') else '0644' }}"
  loop: "{{ proconsul_differences | reject('in', ['/usr/bin/proconsul', '/etc/proconsul.d/settings.json']) | list }}"
  diff: false
  no_log: true

# no_log would hide why a setting is invalid. The module never logs its content.
- name: Validate and install the agent's settings
  ansible.builtin.copy:
    content: "{{ proconsul_files['/etc/proconsul.d/settings.json'] | string }}"
    dest: /etc/proconsul.d/settings.json
    owner: root
    group: proconsul
    mode: "0640"
    # A release without -strict is always strict about script checks.
    validate: >-
      sh -c 'exec "$0" validate $("$0" validate -h 2>&1 | grep -q -e -strict && echo -strict) "$@"'
      /usr/bin/proconsul -config-format=json /etc/proconsul/{{ proconsul_folder }}/agent.json %s
  when: "'/etc/proconsul.d/settings.json' in proconsul_differences"
  diff: false

- name: Activate the configuration
  ansible.builtin.file:
    src: /etc/proconsul/{{ proconsul_folder }}/{{ proconsul_config }}
    dest: /etc/proconsul.d/{{ proconsul_config }}
    state: link
