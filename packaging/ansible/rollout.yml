---
# Deploys the hosts of one proconsul_kind: server, client or gateway. "!all" selects no host.

# Stopped hosts start together, because no server is healthy without a quorum.
- name: Start the stopped services
  hosts: "{{ groups['proconsul_' ~ proconsul_kind | default('') ~ 's'] | default([]) or '!all' }}"
  gather_facts: false
  become: true
  any_errors_fatal: true
  # Without it, later plays would run after an unreachable host.
  max_fail_percentage: 0
  tasks:
    - name: Inspect the host
      ansible.builtin.import_role:
        name: proconsul
        tasks_from: inspect

    - name: Deploy
      ansible.builtin.include_role:
        name: proconsul
      when: proconsul_state == 'stopped'

# A host that an earlier run left unfinished may be broken, and must recover before another one stops.
- name: Update the running services in turn
  hosts: >-
    {{ groups['proconsul_unfinished_' ~ proconsul_kind | default('')] | default([]) | sort
       + groups['proconsul_outdated_' ~ proconsul_kind | default('')] | default([]) | sort or '!all' }}
  gather_facts: false
  become: true
  # A failed or unreachable batch ends the run. With any_errors_fatal, an unreachable one would not.
  serial: 1
  roles:
    - proconsul
