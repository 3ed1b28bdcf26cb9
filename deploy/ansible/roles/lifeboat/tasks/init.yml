---
# Arguments and variables appear in logs and process lists, so secrets are passed as files.
- name: Run lifeboat init
  check_mode: false
  block:
    - name: Create a directory in memory for the secrets
      ansible.builtin.tempfile:
        path: /run
        prefix: lifeboat-
        state: directory
      register: lifeboat_secrets
      changed_when: false

    - name: Write the key and the password
      ansible.builtin.copy:
        dest: "{{ lifeboat_secrets.path }}/{{ item.key }}"
        content: "{{ item.value }}\n"
        mode: "0600"
      with_dict:
        key: "{{ lifeboat_writer_key or lifeboat_identity }}"
        password: "{{ lifeboat_etcd_password }}"
      no_log: true
      diff: false
      changed_when: false

    - name: Write each bucket's credentials
      ansible.builtin.copy:
        dest: "{{ lifeboat_secrets.path }}/bucket-{{ lifeboat_index }}"
        content: "{{ item.credentials | default({}) | dictsort | map('join', '=') | join('\n') }}\n"
        mode: "0600"
      loop: "{{ lifeboat_buckets }}"
      loop_control:
        index_var: lifeboat_index
      no_log: true
      diff: false
      changed_when: false

    - name: Compare the settings, and apply the difference
      ansible.builtin.shell:
        cmd: >-
          LIFEBOAT_PASSWORD=$(cat {{ lifeboat_secrets.path }}/password)
          {{ lifeboat_command | quote }} init --json {{ '--dry-run' if ansible_check_mode else '--yes' }}
          {{ '--writer-key' if lifeboat_writer_key else '--identity' }} {{ lifeboat_secrets.path }}/key
          {% for repository in lifeboat_repositories %} --repo {{ repository.url | quote }}{% endfor %}
          {% for index in range(lifeboat_buckets | length) %}
          --credentials-file {{ lifeboat_secrets.path }}/bucket-{{ index }}
          {% endfor %}
          {{ lifeboat_arguments | map('string') | map('quote') | join(' ') }}
      # A further host compares its settings with the earlier hosts' backups.
      throttle: 1
      register: lifeboat_init
      # With exit code 6, the setup is done, but there is a warning.
      failed_when: lifeboat_init.rc not in [0, 6] or lifeboat_report.protected is false
      changed_when: lifeboat_init.rc in [0, 6] and lifeboat_report.changed

    - name: Show the changes and warnings
      ansible.builtin.debug:
        msg:
          changes: "{{ lifeboat_report.changes + lifeboat_report.changed_lines }}"
          messages: "{{ lifeboat_init.stderr_lines | select('match', 'warning|note') }}"
      when: lifeboat_init is changed or lifeboat_init.rc == 6
  always:
    - name: Remove the secrets
      ansible.builtin.file:
        path: "{{ lifeboat_secrets.path }}"
        state: absent
      when: lifeboat_secrets.path is defined
      diff: false
      changed_when: false
