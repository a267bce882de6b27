---
- name: Look for an earlier deployment
  ansible.builtin.stat:
    path: /etc/proconsul.d
  register: proconsul_deployment

# Prints the ports that time out or have no route. A refusal passes, because nothing listens on a new server.
- name: Connect to the servers
  ansible.builtin.shell:
    cmd: |
      for target in {{ proconsul_port_targets | map('quote') | join(' ') }}; do
        (
          error=$(LC_ALL=C timeout 10 bash -c ": </dev/tcp/$target" 2>&1) && exit
          [[ $error == *refused* ]] && exit
          error=${error##*: }
          echo "${target%/*} port ${target#*/} (${error:-Connection timed out})"
        ) &
      done
      wait
    executable: /bin/bash
  when: proconsul_port_targets | length > 0
  register: proconsul_ports
  changed_when: false
  check_mode: false

# A server that --limit omits may be down, so it counts only if no other one is reachable.
- name: Refuse to deploy behind a firewall
  ansible.builtin.fail:
    msg: >-
      {{ inventory_hostname }} cannot reach {{ proconsul_ports.stdout_lines | sort | join(', ') }}.
      Open these TCP ports, or correct proconsul_address. To deploy anyway, add -e proconsul_check_ports=false.
  vars:
    proconsul_blocked_addresses: "{{ proconsul_ports.stdout_lines | default([]) | map('regex_replace', ' .*', '') | list }}"
    proconsul_blocked_servers: >-
      {{ groups['proconsul_servers'] | zip(proconsul_server_addresses) | selectattr('1', 'in', proconsul_blocked_addresses) | map('first') | list }}
    proconsul_other_servers: "{{ groups['proconsul_servers'] | reject('eq', inventory_hostname) | list }}"
  when:
    - proconsul_blocked_servers | length > 0
    - proconsul_blocked_servers | intersect(ansible_play_hosts_all) | length > 0 or proconsul_blocked_servers == proconsul_other_servers
