# Each job calls commands that also run on a developer's machine: see docs/development/testing.md.
name: CI

on:
  push:
    branches: [main]
    tags: ["v*"]
  pull_request:
  # Advisories and releases of Rust appear without a commit.
  schedule:
    - cron: "17 4 * * 1"

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo test --locked

  all-tests:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    # The test bed needs Debian, root, cgroups and loop devices. As root, .ci/run installs Maven and its other programs.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Let root use the runner's clone
        run: git config --system safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  advisories:
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - run: cargo xtask advisories

  packages:
    if: github.ref_type == 'tag'
    needs: [test, all-tests, advisories]
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Let root use the runner's clone
        run: git config --system safe.directory "$GITHUB_WORKSPACE"
      - name: Build the packages
        run: |
          cargo xtask rpm --install-tools --out target/packages
          cargo xtask deb --install-tools --out target/packages
          cargo xtask rpm --install-tools --out target/packages --arch aarch64
          cargo xtask deb --install-tools --out target/packages --arch aarch64
      - uses: actions/upload-artifact@v4
        with:
          name: unsigned
          path: target/packages
          if-no-files-found: error

  # Apart from the packages, so that the build scripts of their libraries cannot change the program that gets the key.
  signer:
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: cargo build --locked --package xtask
      - uses: actions/upload-artifact@v4
        with:
          name: signer
          path: target/debug/xtask
          if-no-files-found: error

  # The only job with the key. It compiles nothing: a build script could read the key in /proc.
  sign:
    needs: [packages, signer]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    container: debian:bookworm
    steps:
      - run: apt-get update && apt-get install --yes --no-install-recommends gpg gpg-agent rpm
      - uses: actions/download-artifact@v4
        with:
          name: unsigned
          path: packages
      - uses: actions/download-artifact@v4
        with:
          name: signer
          path: signer
      - name: Sign the packages, if the repository has a key
        env:
          KAFKA_NODE_SIGNING_KEY: ${{ secrets.KAFKA_NODE_SIGNING_KEY }}
          KAFKA_NODE_SIGNING_PASSPHRASE: ${{ secrets.KAFKA_NODE_SIGNING_PASSPHRASE }}
        run: |
          if [ -n "$KAFKA_NODE_SIGNING_KEY$KAFKA_NODE_SIGNING_PASSPHRASE" ]; then
            chmod +x signer/xtask
            signer/xtask sign packages
          fi
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: packages
          if-no-files-found: error

  # A job of its own, so that no code of the build can sign in the name of the workflow.
  attest:
    needs: sign
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write
      attestations: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: packages
          path: packages
      - uses: actions/attest-build-provenance@v3
        with:
          subject-path: packages/*
