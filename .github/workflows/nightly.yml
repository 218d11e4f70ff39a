# The stages that take too long for each change.
name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  test:
    name: ${{ matrix.stage }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        # Each stage that `scripts/test --list` marks with "changed" or "night".
        stage:
          - doc
          - measurements
          - packages
          - quick-broker
          - upgrade
          - release
          - chart
          - arm
          - long-simulation
          - all-planted
          - all-models
          - old-upgrade
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade builds the last release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
      - run: scripts/test ${{ matrix.stage }}
