# Drafts a release from a tag. Put new steps in scripts/release, so that contributors can run them too.
name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    container: rust:1-bookworm
    strategy:
      matrix:
        machine: [x86_64, aarch64]
    env:
      DEBFULLNAME: ${{ github.actor }}
      DEBEMAIL: ${{ github.actor }}@users.noreply.github.com
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The clone belongs to the runner's user, and the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: scripts/release packages ${{ matrix.machine }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.machine }}
          path: packages

  publish:
    needs: packages
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: packages
          merge-multiple: true
      - run: scripts/release bundle "ghcr.io/${GITHUB_REPOSITORY,,}"
      - run: |
          buildah login --username "$GITHUB_ACTOR" --password-stdin ghcr.io <<<"$GH_TOKEN"
          scripts/release publish "ghcr.io/${GITHUB_REPOSITORY,,}"
        env:
          GH_TOKEN: ${{ github.token }}
