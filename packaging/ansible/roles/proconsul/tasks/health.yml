---
# The request passes through the restarted server, because the leader's view alone may predate the restart.
- name: Wait until the server is healthy
  ansible.builtin.command:
    argv: "{{ proconsul_with_api + ['/usr/bin/proconsul', 'operator', 'autopilot', 'state', '-format=json'] }}"
    stdin: "{{ proconsul_api_credentials }}"
  vars:
    proconsul_api_addresses: ["{{ proconsul_address }}"]
  when: proconsul_kind == 'server'
  register: proconsul_autopilot
  until: >-
    proconsul_autopilot.rc == 0 and (proconsul_autopilot.stdout | from_json).Servers.values()
    | selectattr('Name', 'eq', proconsul_folder) | selectattr('Healthy') | rejectattr('Status', 'eq', 'non-voter') | list != []
  retries: "{{ proconsul_retries }}"
  delay: 2
  changed_when: false
  ignore_errors: true
  no_log: true

- name: Report an unhealthy server, which no_log hides
  ansible.builtin.fail:
    msg: >-
      proconsul operator autopilot state does not show {{ proconsul_folder }} as a healthy voter:
      {{ proconsul_autopilot.stdout | default('') }}{{ proconsul_autopilot.stderr | default(proconsul_autopilot.msg) }}
  when: proconsul_autopilot is failed

- name: Wait until the service reaches a leader
  ansible.builtin.uri:
    url: "{{ proconsul_ready_url if proconsul_is_gateway else 'https://127.0.0.1:8501/v1/status/leader' }}"
    return_content: true
    use_proxy: false
    # The request stays on the host and carries no secret.
    validate_certs: false
  vars:
    proconsul_ready_url: >-
      {{ 'https' if 'GATEWAY_TLS_CERT' in proconsul_gateway_settings else 'http' }}://{{
         proconsul_gateway_listen | regex_replace('^(0.0.0.0)?:', '127.0.0.1:') | replace('[::]', '[::1]') }}/ready
  when: proconsul_kind != 'server'
  register: proconsul_response
  until: proconsul_response.status == 200 and proconsul_response.content | trim != '""'
  retries: "{{ proconsul_retries }}"
  delay: 2
