name: release

# "Releasing" in CONTRIBUTING.md lists the variables and secrets.
on:
  push:
    tags: ['v[0-9]*']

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
    container: rust:1.95-bookworm
    steps:
      - uses: actions/checkout@v4
        with: {persist-credentials: false}
      - run: tools/version.sh "$GITHUB_REF_NAME"
      - run: apt-get update && apt-get install --yes --no-install-recommends ca-certificates libc6-dev python3 rpm
      - run: tools/release.sh dist
      - uses: actions/upload-artifact@v4
        with: {name: 'built-${{ matrix.runner }}', path: dist, if-no-files-found: error}

  assemble:
    needs: build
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
          tools/release-assemble.sh "$GITHUB_REF_NAME" "$RUNNER_TEMP/key" dist release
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
        run: tools/release-publish.sh "$GITHUB_REF_NAME" release
