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

# The copy module would validate it in the login user's home, which may be mounted noexec.
- name: Stage the executable
  when: proconsul_has_new_executable
  block:
    - name: Copy the executable
      ansible.builtin.copy:
        src: "{{ proconsul_executable }}"
        dest: /usr/bin/proconsul.new
        owner: root
        group: root
        mode: "0755"
      diff: false

    - name: Test the executable
      ansible.builtin.command: /usr/bin/proconsul.new version
      changed_when: false
