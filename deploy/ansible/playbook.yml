---
- name: Protect etcd
  hosts: etcd
  become: true
  gather_facts: false
  roles: [lifeboat]
