// Debian has no emulator of Google Cloud Storage: tools/install/go-programs.sh builds this one.
module lifeboat/fake-gcs-server

go 1.27.0

toolchain go1.27.5

tool github.com/fsouza/fake-gcs-server

require github.com/fsouza/fake-gcs-server v1.56.1
