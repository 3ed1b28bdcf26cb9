---
- name: Require a key, because each host would otherwise create its own
  ansible.builtin.assert:
    that: lifeboat_identity | length > 0 or lifeboat_writer_key | length > 0
    fail_msg: Set lifeboat_writer_key or lifeboat_identity.
    quiet: true

- name: Install the binary
  ansible.builtin.copy:
    src: "{{ lifeboat_binary }}"
    dest: "{{ lifeboat_command }}"
    mode: "0755"
  diff: false
  when: lifeboat_binary | length > 0
  register: lifeboat_installed

- name: Restart a running service with the new binary
  ansible.builtin.shell: "! systemctl is-active --quiet lifeboat || systemctl restart lifeboat"
  when: lifeboat_installed is changed

- name: Apply the settings
  # In check mode, a new host has no binary that could compare them.
  when: not (ansible_check_mode and lifeboat_installed is changed)
  ansible.builtin.include_tasks: init.yml

- name: Fetch the recovery sheet
  ansible.builtin.fetch:
    src: /etc/lifeboat/recovery-sheet.txt
    dest: "{{ lifeboat_sheet }}"
    flat: true
  # The hosts of a cluster have the same sheet, and write the same file.
  throttle: 1
  when: lifeboat_sheet | length > 0 and not ansible_check_mode
