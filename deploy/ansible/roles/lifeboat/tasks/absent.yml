---
- name: Remove the service and its settings
  ansible.builtin.command:
    argv: "{{ [lifeboat_command, 'init', '--uninstall', '--json', '--dry-run' if ansible_check_mode else '--yes'] }}"
  check_mode: false
  register: lifeboat_removal
  changed_when: lifeboat_removal.rc == 0 and (lifeboat_removal.stdout | from_json).changed
