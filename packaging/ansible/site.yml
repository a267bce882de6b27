---
# Deploys or updates a cluster. See docs/operate/ansible.md.
- name: Prepare the cluster's files
  hosts: proconsul_*
  # The inventory may refer to facts.
  gather_facts: true
  gather_subset: ["!all", network]
  become: true
  any_errors_fatal: true
  # Without it, later plays would run after an unreachable host.
  max_fail_percentage: 0
  tasks:
    - name: Prepare the cluster's files
      ansible.builtin.import_role:
        name: proconsul
        tasks_from: init

- name: Deploy the servers
  ansible.builtin.import_playbook: rollout.yml
  vars:
    proconsul_kind: server

- name: Deploy the client agents
  ansible.builtin.import_playbook: rollout.yml
  vars:
    proconsul_kind: client

- name: Deploy the gateways
  ansible.builtin.import_playbook: rollout.yml
  vars:
    proconsul_kind: gateway
