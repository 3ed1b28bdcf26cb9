// k3s's etcd emulation, which Lifeboat must recognise: tools/install/go-programs.sh builds it.
module lifeboat/kine

go 1.27.0

toolchain go1.27.5

tool github.com/k3s-io/kine

require github.com/k3s-io/kine v0.18.0
