// Checks the GitHub Actions workflow: tools/install/go-programs.sh builds it.
module lifeboat/actionlint

go 1.27.0

toolchain go1.27.5

tool github.com/rhysd/actionlint/cmd/actionlint

require github.com/rhysd/actionlint v1.7.12
