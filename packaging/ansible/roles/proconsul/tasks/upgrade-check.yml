---
- name: Wait until the server may stop
  ansible.builtin.command:
    argv: ["{{ proconsul_cli }}", upgrade, check, "{{ proconsul_folder }}"]
  environment: "{{ proconsul_cli_environment }}"
  delegate_to: localhost
  vars:
    ansible_become: false
    # This server may be broken, whereas all others must be healthy.
    proconsul_api_address: "{{ proconsul_server_addresses | reject('eq', proconsul_address) | first | default(proconsul_address) }}"
    # A server that has never joined counts towards no quorum.
    proconsul_may_stop: "{{ proconsul_check.rc == 0 or ('No server \"' ~ proconsul_folder) in proconsul_check.stderr }}"
  when: proconsul_kind == 'server' and proconsul_state != 'stopped' and proconsul_upgrade_check | bool
  register: proconsul_check
  until: proconsul_may_stop
  retries: "{{ proconsul_retries }}"
  delay: 2
  failed_when: not proconsul_may_stop
  changed_when: false
