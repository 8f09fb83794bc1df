# Pushes the image and the chart when the owner publishes a drafted release. See docs/internals/releases.md.
name: Publish

on:
  release:
    types: [published]

permissions:
  contents: read
  packages: write

env:
  RUSTUP_TOOLCHAIN: "1.100"
  # GitHub's container registry, which accepts the workflow's own token.
  REGISTRY: ghcr.io

jobs:
  publish:
    # This runner has skopeo.
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: azure/setup-helm@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - run: gh release download "$TAG" --dir target/dist --pattern SHA256SUMS --pattern '*-image.tar' --pattern '*.tgz'
        env:
          GH_TOKEN: ${{ github.token }}
          TAG: ${{ github.event.release.tag_name }}
      - run: cargo xtask release publish target/dist "$REGISTRY/$GITHUB_REPOSITORY"
        env:
          REGISTRY_USER: ${{ github.actor }}
          REGISTRY_PASSWORD: ${{ github.token }}
