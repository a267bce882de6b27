---
- name: Read the control node's files
  delegate_to: localhost
  vars:
    ansible_become: false
  block:
    - name: Compute the executable's checksum
      ansible.builtin.stat:
        path: "{{ proconsul_executable }}"
        follow: true
        checksum_algorithm: sha256
      register: proconsul_executable_file

    - name: Find the server's folder
      ansible.builtin.find:
        paths: "{{ proconsul_directory }}"
        recurse: true
        depth: 2
        patterns: agent.json
        contains: '.*"bind_addr": *"{{ proconsul_address | regex_escape }}"'
      when: proconsul_kind == 'server'
      register: proconsul_server_config

- name: Read the host's secrets
  ansible.builtin.shell:
    cmd: |
      config=/etc/proconsul.d/{{ proconsul_config }}
      [ -e $config ] || exit 0
      for key in node_name encrypt agent 'initial_[a-z]*'; do grep -o '"'"$key"'": *"[^"]*"' $config; done
      grep ^GATEWAY_TOKEN= $config
      cat "$(dirname "$(realpath $config)")/ca.pem" || echo 'This configuration is not from init.'
  register: proconsul_secrets
  changed_when: false
  check_mode: false
  no_log: true

- name: Refuse to replace secrets
  ansible.builtin.assert:
    that: proconsul_replace_secrets | bool or proconsul_secrets.stdout_lines | reject('in', proconsul_init_files.values() | join) | list == []
    fail_msg: >-
      The host has another CA, gossip key, token or server name than {{ proconsul_directory }}/{{ proconsul_folder }},
      which may be an old copy or another cluster's. If the change is intended, add -e proconsul_replace_secrets=true.
    quiet: true

# Prints the files that differ, and then the state.
- name: Compare the host's files
  ansible.builtin.shell:
    cmd: |
      if ! LC_ALL=C sha256sum --check --quiet 2>/dev/null; then state=outdated; fi
      [ -e /etc/proconsul.d/{{ proconsul_config }} ] || state=outdated
      grep -qsx {{ proconsul_checksums | hash('sha256') }} {{ proconsul_stamp }} || state=outdated
      [ -e {{ proconsul_stamp }} ] || state=unfinished
      systemctl --quiet is-active {{ proconsul_unit }} || state=stopped
      echo "${state:-current}"
    stdin: "{{ proconsul_checksums | trim }}"
  register: proconsul_comparison
  changed_when: proconsul_comparison.stdout != 'current'
  check_mode: false

- name: Group the hosts by state
  ansible.builtin.group_by:
    key: proconsul_{{ proconsul_state }}_{{ proconsul_kind }}
  changed_when: false
