// No stable Debian release has containerd 2: tools/install/go-programs.sh builds it.
module lifeboat/containerd

go 1.27.0

toolchain go1.27.5

tool (
	github.com/containerd/containerd/v2/cmd/containerd
	github.com/containerd/containerd/v2/cmd/containerd-shim-runc-v2
	github.com/containerd/containerd/v2/cmd/ctr
)

require github.com/containerd/containerd/v2 v2.1.9
