---
- name: Set up or remove Lifeboat
  ansible.builtin.include_tasks: "{{ lifeboat_state }}.yml"
