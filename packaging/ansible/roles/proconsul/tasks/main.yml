---
- name: Show the plan
  ansible.builtin.debug:
    msg: "{{ proconsul_unit }} is {{ proconsul_state }}. Files to install: {{ proconsul_differences | join(', ') or 'none' }}"

- name: Deploy the service
  when: not ansible_check_mode
  block:
    - name: Stage the executable
      ansible.builtin.import_tasks: stage.yml

    # A server that may not stop gets no files that its next start would use.
    - name: Check the other servers
      ansible.builtin.import_tasks: upgrade-check.yml
      vars:
        proconsul_next_executable: /usr/bin/proconsul{{ '.new' if proconsul_has_new_executable else '' }}

    - name: Mark the host as unfinished
      ansible.builtin.file:
        path: "{{ proconsul_stamp }}"
        state: absent

    - name: Install the service
      ansible.builtin.import_tasks: install.yml

    - name: Give an application host its token
      ansible.builtin.import_tasks: node-token.yml
      when:
        - proconsul_kind == 'client'
        - (proconsul_init_files['/etc/proconsul/client/agent.json'] | from_json).acl.tokens.agent is undefined

    - name: Check the other servers again
      ansible.builtin.import_tasks: upgrade-check.yml
      vars:
        proconsul_next_executable: /usr/bin/proconsul

    - name: Restart the service
      ansible.builtin.systemd:
        name: "{{ proconsul_unit }}"
        daemon_reload: true
        enabled: true
        state: restarted

    - name: Wait for health
      ansible.builtin.import_tasks: health.yml

    - name: Mark the host as finished
      ansible.builtin.copy:
        content: "{{ proconsul_checksums | hash('sha256') }}\n"
        dest: "{{ proconsul_stamp }}"
        mode: "0600"
