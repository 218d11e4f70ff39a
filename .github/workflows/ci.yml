# The stages of `scripts/test --all`, and a check with the declared Rust version. Put new checks in scripts/test,
# so that contributors can run them too.
name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      fail-fast: false
      matrix:
        stages:
          - format scripts clippy
          - prerequisites build tests examples models
          - broker all-schedules stored-data chaos planted
          - s3
          - licences
          - msrv
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The scripts get Python, Node.js and SeaweedFS through it.
      - uses: mamba-org/setup-micromamba@v3
      - run: scripts/test ${{ matrix.stages }}

  # These stages install Debian's packages, and some create namespaces.
  debian:
    name: ${{ matrix.stages }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        stages:
          - manual browser clients secure-clients
          # The stages of the night whose files have changed.
          - --changed
    container:
      image: rust:1-bookworm
      # Without an init process, a stopped node would remain as a zombie.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      # The clone belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # The scripts get Python, Node.js, Java, Maven and Compose through it.
      - uses: mamba-org/setup-micromamba@v3
      - run: scripts/test ${{ matrix.stages }}
