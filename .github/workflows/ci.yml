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
          - format scripts clippy doc
          - prerequisites build tests examples models planted
          - broker all-schedules stored-data chaos measurements
          - upgrade libraries
          - licences
          - msrv
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade builds the last release from the history; 0 fetches all of it.
          fetch-depth: ${{ startsWith(matrix.stages, 'upgrade') && '0' || '1' }}
          persist-credentials: false
      - run: scripts/test ${{ matrix.stages }}

  # These stages install Debian's packages, and two of them create namespaces.
  debian:
    name: manual browser packages clients
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1-bookworm
      # Without an init process, a stopped node would remain as a zombie.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The clone belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/test manual browser packages clients secure-clients
