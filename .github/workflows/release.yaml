name: release

# "Releasing" in CONTRIBUTING.md lists the variables and secrets.
on:
  push:
    tags: ['v[0-9]*']
  workflow_dispatch: # builds and tests, but publishes nothing

permissions:
  contents: read

concurrency: ${{ github.workflow }}-${{ github.ref }}

jobs:
  # Runs the dependencies' build scripts, so it gets no secrets.
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    # The binary contains the build machine's glibc, and Debian 12's is the tested one.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - if: github.event_name == 'push'
        run: tools/version.sh "$GITHUB_REF_NAME"
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates libc6-dev python3 rpm
      - run: tools/release.sh dist
      - uses: actions/upload-artifact@v4
        with: {name: 'built-${{ matrix.runner }}', path: dist, if-no-files-found: error}

  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      list: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - id: list
        run: |
          parts=$(./test release --list)
          jq -Rnr '"parts=\([inputs])"' <<<"$parts" >>"$GITHUB_OUTPUT"

  # The parts that use the static binary get the one that will be published.
  test:
    needs: [build, parts]
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: # as in test.yaml
      image: rust:1.100-bookworm
      options: --privileged --cgroupns=host --init --volume /cache
    env:
      XDG_CACHE_HOME: /cache
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {name: built-ubuntu-24.04, path: dist}
      - uses: astral-sh/setup-uv@v7 # as in test.yaml
        with: {enable-cache: false}
      - run: |
          uv python install
          python=$(uv python find --managed-python)
          dirname "$python" >>"$GITHUB_PATH"
      - uses: actions/setup-node@v7
        with: {node-version: 26, package-manager-cache: false}
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: |
          binary=dist/lifeboat-$(tools/version.sh)-linux-amd64
          chmod +x "$binary"
          LIFEBOAT_STATIC_BINARY=$binary ./test release "$PART"

  assemble:
    if: github.event_name == 'push'
    needs: [build, test]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {pattern: built-*, merge-multiple: true, path: dist}
      - env:
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
        run: |
          trap 'rm -f "$RUNNER_TEMP/key"' EXIT
          (umask 077 && printenv SIGNING_KEY >"$RUNNER_TEMP/key")
          tools/release/release-assemble.sh "$GITHUB_REF_NAME" "$RUNNER_TEMP/key" dist release
      - uses: actions/upload-artifact@v4
        with: {name: release, path: release, if-no-files-found: error}

  publish:
    needs: assemble
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    environment: release
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - uses: actions/download-artifact@v4
        with: {name: release, path: release}
      - env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
          IMAGE_REPOSITORY: ${{ vars.IMAGE_REPOSITORY }}
          REGISTRY_USER: ${{ vars.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: tools/release/release-publish.sh "$GITHUB_REF_NAME" release
