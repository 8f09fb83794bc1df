# docs/internals/releases.md describes the steps. A manual run on a branch builds everything, and creates no release.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  check:
    uses: ./.github/workflows/ci.yml

  full:
    uses: ./.github/workflows/full.yml

  linux:
    strategy:
      fail-fast: false
      matrix:
        include:
          - { platform: linux-x86_64, runner: ubuntu-24.04 }
          - { platform: linux-aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v5
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      # It reads .python-version.
      - uses: actions/setup-python@v6
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask release build
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.platform }}
          path: target/dist
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 180
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # It reads .python-version.
      - uses: actions/setup-python@v6
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask release build
      - uses: actions/upload-artifact@v7
        with:
          name: macos-arm64
          path: target/dist
          if-no-files-found: error

  assemble:
    needs: [check, full, linux, macos]
    # It waits for macOS, and continues without that archive after a failure or a timeout.
    if: >-
      !cancelled() && needs.check.result == 'success' && needs.full.result == 'success' && needs.linux.result == 'success'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          path: target/platforms
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: cargo xtask release assemble
      - run: cargo xtask release draft
        if: github.ref_type == 'tag'
        env:
          GH_TOKEN: ${{ github.token }}
