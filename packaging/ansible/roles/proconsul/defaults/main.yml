---
# Required: the absolute path, on the control node, of the standalone executable for the host's architecture.
proconsul_executable: ""
# A command of the same release that runs on the control node.
proconsul_cli: "{{ proconsul_executable }}"
# The absolute path at which the control node keeps the cluster's files and secrets.
proconsul_directory: /etc/proconsul
proconsul_datacenter: dc1
# Keeps the tokens of gateways' callers from client agents, and gives each agent its own token.
proconsul_application_hosts: false

# The IP address at which other hosts reach an agent.
proconsul_address: "{{ hostvars[inventory_hostname].ansible_host | default(inventory_hostname) }}"
# A client agent's name. Servers are named server1, server2 and so on.
proconsul_node_name: "{{ inventory_hostname | lower | regex_replace('[^a-z0-9-]', '-') }}"
# Additional agent configuration, such as { log_level: debug }.
proconsul_agent_settings: {}
# Additional gateway settings, such as { GATEWAY_DNS_LISTEN: "127.0.0.1:53" }.
proconsul_gateway_settings: {}

# Tests the servers' TCP ports before a new host is deployed.
proconsul_check_ports: true
# Restarts a server only once `proconsul upgrade check` succeeds, which it never does with fewer than three.
proconsul_upgrade_check: "{{ groups['proconsul_servers'] | length > 2 }}"
# Allows a run to replace the CA, gossip key, tokens or server name that a host has.
proconsul_replace_secrets: false
# How often a health check is repeated, two seconds apart, before the run fails.
proconsul_retries: 90
