name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  # As a contributor runs it: on Ubuntu, without root.
  quick:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: ./test

  # The test hosts need Debian 12 and control over cgroups, mounts and network namespaces.
  system:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container:
      image: rust:1.100-bookworm
      # An overlay cannot have its upper directory on the container's own overlay.
      options: --privileged --cgroupns=host --init --volume /cache
    env:
      XDG_CACHE_HOME: /cache
    steps:
      - uses: actions/checkout@v4
      # The builds of actions/setup-python are for Ubuntu, and do not run on Debian 12.
      - uses: astral-sh/setup-uv@v7
        with: {enable-cache: false}
      - run: |
          uv python install
          python=$(uv python find --managed-python)
          dirname "$python" >>"$GITHUB_PATH"
      - uses: actions/setup-node@v7
        with: {node-version: 26, package-manager-cache: false}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ./test system
