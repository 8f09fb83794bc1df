name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ci-${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # As root on Debian, xtask installs the missing packages.
    container:
      image: rust:1.100-bookworm
      # The tests mount small disks, and need an init process that reaps orphans.
      options: --privileged --init --shm-size 1g
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # Debian's Python is too old.
      - run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/python" --channel conda-forge "python=$(cat .python-version)"
          echo "$RUNNER_TEMP/python/bin" >>"$GITHUB_PATH"
      - uses: actions/cache@v6
        with:
          path: ~/.cache/anabranch/target
          key: target-${{ hashFiles('Cargo.*', 'tests/tooling/Cargo.*', '.github/workflows/ci.yml') }}
      # Git rejects a checkout that belongs to another user.
      - run: chown root . .git
      # xtask checks advisories only if it finds their database. The version is that of its deny.rs.
      - run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/deny" --channel conda-forge cargo-deny=0.19.0
          "$RUNNER_TEMP/deny/bin/cargo-deny" fetch db
      - run: .ci/run
        env:
          # The compiler's incremental state would not fit into the cache.
          CARGO_INCREMENTAL: "0"
