---
# The request passes through the restarted server, because the leader's view alone may predate the restart.
- name: Wait until the server is healthy
  ansible.builtin.command:
    argv: ["{{ proconsul_cli }}", operator, autopilot, state, -format=json]
  environment: "{{ proconsul_cli_environment }}"
  delegate_to: localhost
  vars:
    ansible_become: false
    proconsul_api_address: "{{ proconsul_address }}"
  when: proconsul_kind == 'server'
  register: proconsul_autopilot
  until: >-
    proconsul_autopilot.rc == 0 and (proconsul_autopilot.stdout | from_json).Servers.values()
    | selectattr('Name', 'eq', proconsul_folder) | selectattr('Healthy') | rejectattr('Status', 'eq', 'non-voter') | list != []
  retries: "{{ proconsul_retries }}"
  delay: 2
  changed_when: false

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
