---
- name: Look for the node's token
  ansible.builtin.command:
    argv: [grep, -qsF, '"node_name": "{{ proconsul_node_name }}"', /etc/proconsul.d/node.json]
  register: proconsul_token_search
  changed_when: false
  failed_when: false

- name: Issue a token
  when: proconsul_token_search.rc != 0
  block:
    - name: Create the node's token
      ansible.builtin.command: >-
        {{ proconsul_cli | quote }} acl token create -format=json -description {{ ('agent ' ~ proconsul_node_name) | quote }}
        -node-identity {{ proconsul_node_name | quote }}:{{ proconsul_datacenter }}
      environment: "{{ proconsul_cli_environment }}"
      delegate_to: localhost
      vars:
        ansible_become: false
        # Prefers a server that this run has reached.
        proconsul_api_address: >-
          {{ proconsul_server_addresses[groups['proconsul_servers'].index(groups['proconsul_current_server'][0])]
             if 'proconsul_current_server' in groups else proconsul_server_addresses[0] }}
      register: proconsul_token
      changed_when: true
      failed_when: false
      no_log: true

    - name: Report a failure, which no_log hides
      ansible.builtin.fail:
        msg: "{{ proconsul_token.stderr }}"
      when: proconsul_token.rc != 0

    - name: Install the node's token
      ansible.builtin.copy:
        content: >-
          {{ {'node_name': proconsul_node_name, 'acl': {'tokens': {'agent': (proconsul_token.stdout | from_json).SecretID}}} | to_nice_json }}
        dest: /etc/proconsul.d/node.json
        owner: root
        group: proconsul
        mode: "0640"
      diff: false
      no_log: true
