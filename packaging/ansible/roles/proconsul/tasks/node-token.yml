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
    # An application host must not see the management token.
    - name: Create the node's token on a server
      ansible.builtin.command:
        argv: >-
          {{ proconsul_with_api + ['/usr/bin/proconsul', 'acl', 'token', 'create', '-format=json',
             '-description', 'agent ' ~ proconsul_node_name, '-node-identity', proconsul_node_name ~ ':' ~ proconsul_datacenter] }}
        stdin: "{{ proconsul_api_credentials }}"
      delegate_to: "{{ proconsul_issuer }}"
      vars:
        # Prefers a server that this run has reached.
        proconsul_issuer: "{{ groups['proconsul_current_server'] | default(groups['proconsul_servers']) | first }}"
        proconsul_api_addresses: ["{{ proconsul_server_addresses[groups['proconsul_servers'].index(proconsul_issuer)] }}"]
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
