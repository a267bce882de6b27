---
proconsul_is_gateway: "{{ proconsul_kind == 'gateway' }}"
proconsul_unit: "{{ 'proconsul-gateway' if proconsul_is_gateway else 'proconsul' }}"
proconsul_config: "{{ 'gateway.env' if proconsul_is_gateway else 'agent.json' }}"
proconsul_agents: "{{ groups['proconsul_servers'] + groups['proconsul_clients'] | default([]) }}"
proconsul_debian: "{{ role_path }}/../../../debian"

proconsul_ip_pattern: "[0-9.]+$|[0-9A-Fa-f]*:"

# hostvars lacks the role's defaults. An address that refers to a missing fact must not fall back to ansible_host.
proconsul_server_addresses: >-
  {%- set addresses = [] -%}
  {%- for host in groups['proconsul_servers'] | map('extract', hostvars) -%}
  {%- set _ = addresses.append(
        host.proconsul_address | default('') if 'proconsul_address' in host.keys() | list else host.ansible_host | default(host.inventory_hostname)) -%}
  {%- endfor -%}
  {{ addresses }}

# Each ADDRESS/PORT that this host needs on a server, if one of the two is new. A fault between deployed hosts must not block a repair.
proconsul_port_targets: >-
  {%- set targets = [] -%}
  {%- set uses_api = 'proconsul_gateways' in group_names and 'GATEWAY_NODES' not in proconsul_gateway_settings -%}
  {%- for server, address in groups['proconsul_servers'] | zip(proconsul_server_addresses)
        if not (proconsul_deployment.stat.exists and hostvars[server].proconsul_deployment.stat.exists | default(true)) -%}
  {%- set ports = hostvars[server].proconsul_agent_settings.ports | default({}) -%}
  {%- for port in ([ports.server | default(8300), ports.serf_lan | default(8301)] if inventory_hostname in proconsul_agents else [])
        + ([8501] if uses_api or server == inventory_hostname else []) -%}
  {%- set _ = targets.append(address ~ '/' ~ port) -%}
  {%- endfor -%}
  {%- endfor -%}
  {{ targets }}

# The host's folder in proconsul_directory. In check mode, a new server has none yet.
proconsul_folder: "{{ proconsul_server_config.files[0].path | default(proconsul_kind ~ '/') | dirname | basename }}"

# Precedes a CLI command on a server, which then uses the first of proconsul_api_addresses that accepts a connection.
# The token comes from standard input, because ps and sudo's log would show a task's environment.
# So does the CA certificate, because the server may have lost its own.
proconsul_with_api:
  - env
  - -i
  - bash
  - -c
  - |
    read -r token
    ca=$(mktemp) || exit
    trap 'rm -f "$ca"' EXIT
    cat >"$ca"
    for address in {{ proconsul_api_addresses | map('quote') | join(' ') }}; do
      timeout 5 bash -c ": </dev/tcp/$address/8501" 2>/dev/null || continue
      [[ $address != *:* ]] || address="[$address]"
      export CONSUL_HTTP_ADDR="https://$address:8501" CONSUL_HTTP_TOKEN="$token" CONSUL_CACERT="$ca"
      "$@"
      exit
    done
    echo "Cannot connect to $address port 8501." >&2
    exit 1
  - bash
proconsul_api_credentials: |
  {{ lookup('file', proconsul_directory ~ '/management.token') }}
  {{ lookup('file', proconsul_directory ~ '/consul-agent-ca.pem') }}

proconsul_client_identity:
  node_name: "{{ proconsul_node_name }}"
  bind_addr: "{{ proconsul_address }}"

# An agent on the same host has port 8500.
proconsul_gateway_listen: >-
  {{ proconsul_gateway_settings.GATEWAY_LISTEN
     | default('127.0.0.1:8510' if inventory_hostname in proconsul_agents else '127.0.0.1:8500') }}

# The contents of the host's files, by path.
proconsul_files: "{{ proconsul_init_files | combine(proconsul_gateway_files if proconsul_is_gateway else proconsul_agent_files) }}"

proconsul_init_files: >-
  {%- set files = {} -%}
  {%- for path in query('fileglob', proconsul_directory ~ '/' ~ proconsul_folder ~ '/*') | sort -%}
  {%- set _ = files.update({'/etc/proconsul/' ~ proconsul_folder ~ '/' ~ path | basename: lookup('file', path, rstrip=false)}) -%}
  {%- endfor -%}
  {{ files }}

proconsul_agent_files:
  /etc/proconsul.d/settings.json: >-
    {{ (proconsul_client_identity if proconsul_kind == 'client' else {}) | combine(proconsul_agent_settings) | to_nice_json }}
  /usr/share/proconsul/defaults.json: "{{ lookup('file', proconsul_debian ~ '/defaults.json', rstrip=false) | string }}"
  /etc/systemd/system/proconsul.service: |
    {{ lookup('file', proconsul_debian ~ '/proconsul.service') }}
    {{ lookup('file', proconsul_debian ~ '/hardening.conf') }}

proconsul_gateway_files:
  /etc/proconsul.d/settings.env: |
    {% for name, value in proconsul_gateway_settings | combine({'GATEWAY_LISTEN': proconsul_gateway_listen}) | dictsort %}
    {{ name }}={{ (value if value is string else value | to_json) | quote }}
    {% endfor %}
  /etc/systemd/system/proconsul-gateway.service: |
    {{ lookup('file', proconsul_debian ~ '/proconsul-gateway.service') }}
    {{ lookup('file', proconsul_debian ~ '/hardening.conf') }}
    EnvironmentFile=/etc/proconsul.d/settings.env

# In the format of sha256sum.
proconsul_checksums: |
  {{ proconsul_executable_file.stat.checksum }}  /usr/bin/proconsul
  {% for path, content in proconsul_files.items() %}
  {{ content | hash('sha256') }}  {{ path }}
  {% endfor %}

# Identifies the files with which the service last became healthy. Unlike a handler, it survives an interrupted run.
proconsul_stamp: /etc/proconsul/{{ proconsul_unit }}.deployed
proconsul_state: "{{ proconsul_comparison.stdout_lines[-1] }}"
proconsul_differences: "{{ proconsul_comparison.stdout_lines[:-1] | map('regex_replace', ': FAILED.*', '') | list }}"
proconsul_has_new_executable: "{{ '/usr/bin/proconsul' in proconsul_differences }}"
