# shellcheck shell=bash disable=SC2154 # lib.sh sets $engine
# Builds the test images. Nothing is pulled.

# add_program ROOT DIRECTORY PROGRAM: copies it with its libraries.
add_program() {
  local library
  install -D -t "$1$2" "$3"
  for library in $(ldd "$3" | grep -o '/[^ ]*' || true); do install -D "$library" "$1$library"; done
}

# import_image ROOT NAME INSTRUCTION...
import_image() {
  local instructions=("${@:3}")
  tar -C "$1" -c . | quietly "$engine" import "${instructions[@]/#/--change=}" - "$2"
  rm -r "$1"
}

# localhost/etcd:v3.5 has only etcd, and no shell.
build_plain_image() {
  add_program /test/image /usr/local/bin /test/programs/etcd
  import_image /test/image localhost/etcd:v3.5 'ENV PATH=/usr/local/bin'
}

# localhost/bitnami/etcd:latest runs as user 1001, and its scripts configure etcd.
build_bitnami_image() {
  add_program /test/image /opt/bitnami/etcd/bin /test/programs/etcd
  add_program /test/image /bin /bin/bash
  ln -s bash /test/image/bin/sh
  cp -R /test/bitnami /test/image/opt/bitnami/scripts
  chmod -R a+rX /test/image
  install -d -m 775 /test/image/bitnami/etcd{,/data}
  import_image /test/image localhost/bitnami/etcd:latest 'USER 1001' 'WORKDIR /opt/bitnami/etcd' \
    'ENV PATH=/opt/bitnami/etcd/bin:/bin' 'ENTRYPOINT ["/opt/bitnami/scripts/etcd/entrypoint.sh"]' \
    'CMD ["/opt/bitnami/scripts/etcd/run.sh"]'
}
