// Checks the GitHub Actions workflow: tools/install/go-programs.sh builds it.
module lifeboat/actionlint

go 1.26.0

toolchain go1.26.11

tool github.com/rhysd/actionlint/cmd/actionlint

require github.com/rhysd/actionlint v1.7.12
