---
lifeboat_buckets: "{{ lifeboat_repositories | selectattr('url', 'match', '(?!file:)[a-z0-9]+://') }}"
lifeboat_report: "{{ lifeboat_init.stdout | from_json }}"
