name: Full tier

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        part: [rust, aws, sim, chaos, clients, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    # As root on Debian, xtask installs the missing packages.
    container:
      image: rust:1.100-bookworm
      # The tests mount disks on new loop devices, and need an init process that reaps orphans.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the last release from the history.
          fetch-depth: 0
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
      # Debian's Python, JDK and Maven are too old.
      - run: |
          micromamba create --yes --prefix "$RUNNER_TEMP/tools" --channel conda-forge \
            "python=$(cat .python-version)" openjdk=25 maven
          echo "$RUNNER_TEMP/tools/bin" >>"$GITHUB_PATH"
      # Git rejects a checkout that belongs to another user.
      - run: chown root . .git
      - run: rustup component add clippy
      - run: cargo xtask test --full ${{ matrix.part }}
