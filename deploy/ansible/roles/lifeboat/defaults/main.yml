---
# The README describes these variables.
lifeboat_state: present
lifeboat_binary: ""
lifeboat_command: "{{ '/usr/local/bin/lifeboat' if lifeboat_binary else 'lifeboat' }}"
lifeboat_repositories: []
lifeboat_identity: ""
lifeboat_writer_key: ""
lifeboat_etcd_password: ""
lifeboat_arguments: []
lifeboat_sheet: ""
