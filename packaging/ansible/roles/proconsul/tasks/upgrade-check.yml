---
# The check compares the servers' releases with that of the executable that runs it.
- name: Wait until the server may stop
  ansible.builtin.command:
    argv: "{{ proconsul_with_api + [proconsul_next_executable, 'upgrade', 'check', proconsul_folder] }}"
    stdin: "{{ proconsul_api_credentials }}"
  vars:
    # This server may be broken, whereas all others must be healthy. But their port may be closed to it.
    proconsul_api_addresses: "{{ (proconsul_server_addresses | reject('eq', proconsul_address) | list)[:1] + [proconsul_address] }}"
    # A server that has never joined counts towards no quorum.
    proconsul_may_stop: "{{ proconsul_check.rc == 0 or ('No server \"' ~ proconsul_folder) in proconsul_check.stderr }}"
  when: proconsul_kind == 'server' and proconsul_state != 'stopped' and proconsul_upgrade_check | bool
  register: proconsul_check
  until: proconsul_may_stop
  retries: "{{ proconsul_retries }}"
  delay: 2
  failed_when: not proconsul_may_stop
  changed_when: false
  ignore_errors: true
  no_log: true

- name: Report a failed check, which no_log hides
  ansible.builtin.fail:
    msg: "proconsul upgrade check failed: {{ proconsul_check.stdout | default('') }}{{ proconsul_check.stderr | default(proconsul_check.msg) }}"
  when: proconsul_check is failed
