---
- name: Prepare a new host
  when: "'/etc/systemd/system/' ~ proconsul_unit ~ '.service' in proconsul_differences"
  block:
    - name: List the shared libraries
      ansible.builtin.command: /sbin/ldconfig --print-cache
      register: proconsul_libraries
      changed_when: false

    - name: Add missing libraries
      when: "'libatomic.so.1' not in proconsul_libraries.stdout or 'libstdc++.so.6' not in proconsul_libraries.stdout"
      block:
        - name: Identify the package manager
          ansible.builtin.setup:
            gather_subset: ["!all", "!min", pkg_mgr]

        - name: Install the libraries
          ansible.builtin.package:
            name: "{{ ['libatomic1', 'libstdc++6'] if ansible_facts.pkg_mgr in ['apt', 'zypper'] else ['libatomic', 'libstdc++'] }}"
            update_cache: true

    - name: Create the group
      ansible.builtin.group:
        name: proconsul
        system: true

    - name: Create the user
      ansible.builtin.user:
        name: proconsul
        group: proconsul
        system: true
        home: /var/lib/proconsul
        create_home: false
        shell: /usr/sbin/nologin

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
  ansible.builtin.copy:
    src: "{{ proconsul_executable }}"
    dest: /usr/bin/proconsul
    owner: root
    group: root
    mode: "0755"
    validate: "%s version"
  when: "'/usr/bin/proconsul' in proconsul_differences"
  diff: false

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
    validate: /usr/bin/proconsul validate -config-format=json /etc/proconsul/{{ proconsul_folder }}/agent.json %s
  when: "'/etc/proconsul.d/settings.json' in proconsul_differences"
  diff: false

- name: Activate the configuration
  ansible.builtin.file:
    src: /etc/proconsul/{{ proconsul_folder }}/{{ proconsul_config }}
    dest: /etc/proconsul.d/{{ proconsul_config }}
    state: link
