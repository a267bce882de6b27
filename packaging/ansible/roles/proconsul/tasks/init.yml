---
- name: Check the groups
  ansible.builtin.assert:
    that:
      - groups['proconsul_servers'] | default([]) | length > 0
      - proconsul_agents | unique == proconsul_agents
    fail_msg: The group proconsul_servers needs hosts, and none of them may be in proconsul_clients.
    quiet: true

- name: Gather the facts that the addresses of omitted servers need
  ansible.builtin.setup:
    gather_subset: ["!all", network]
  delegate_to: "{{ item }}"
  delegate_facts: true
  loop: "{{ groups['proconsul_servers'] | difference(ansible_play_hosts_all) if inventory_hostname == ansible_play_hosts_all[0] else [] }}"
  when: proconsul_server_addresses[groups['proconsul_servers'].index(item)] is not match(proconsul_ip_pattern)

- name: Check the addresses
  ansible.builtin.assert:
    that: >-
      (proconsul_server_addresses + ([proconsul_address] if inventory_hostname in proconsul_agents else []))
      | reject('match', proconsul_ip_pattern) | list == []
    fail_msg: Set proconsul_address to the IP address of each server and client whose ansible_host is a name.
    quiet: true

- name: Check the paths
  ansible.builtin.assert:
    that: proconsul_executable is abs and proconsul_executable is file and proconsul_directory is abs
    fail_msg: proconsul_executable must be a file on the control node. Its path and proconsul_directory must be absolute.
    quiet: true

- name: Check the ports
  ansible.builtin.import_tasks: ports.yml
  when: proconsul_check_ports | bool

- name: Generate the files once for all hosts
  when: inventory_hostname == ansible_play_hosts_all[0]
  vars:
    proconsul_is_new: "{{ (proconsul_directory ~ '/management.token') is not exists }}"
  block:
    # This includes the servers that --limit omits.
    - name: Look for an existing cluster
      ansible.builtin.stat:
        path: /var/lib/proconsul/raft
      delegate_to: "{{ item }}"
      loop: "{{ groups['proconsul_servers'] if proconsul_is_new else [] }}"
      register: proconsul_raft

    - name: Refuse to generate secrets for an existing cluster
      ansible.builtin.assert:
        that: proconsul_raft.results | selectattr('stat.exists') | list == []
        fail_msg: >-
          The servers already hold a cluster, but {{ proconsul_directory }}/management.token is missing or unreadable.
          Restore that directory from a backup, or correct proconsul_directory.
        quiet: true

    - name: Run proconsul init
      ansible.builtin.command:
        argv: >-
          {{ [proconsul_cli, 'init', '-out', proconsul_directory, '-install-dir=/etc/proconsul', '-datacenter', proconsul_datacenter]
             + ['-address'] | product(proconsul_server_addresses) | flatten
             + (['-application-hosts'] if proconsul_application_hosts | bool else [])
             + ([] if proconsul_is_new else ['-update']) }}
      delegate_to: localhost
      vars:
        ansible_become: false
      register: proconsul_init
      changed_when: "'==> Saved' in proconsul_init.stdout"
