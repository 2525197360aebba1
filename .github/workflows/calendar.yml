# What is too long for each push, and what needs fresh seeds: see docs/development/testing.md.
name: Calendar

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  tests:
    strategy:
      fail-fast: false
      matrix:
        task:
          - test --only variants
          - test --only schedules
          - twins --minutes 60
          - soak --minutes 120 --cluster default
          - soak --minutes 60 --cluster zookeeper
          - soak --minutes 60 --cluster secured
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    # Real clusters need Debian, root, cgroups and loop devices. Their disks are in /dev/shm.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init --cgroupns=host --volume /dev:/dev
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
          # The tests build the last release from its commit.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - name: Let root use the runner's clone
        run: git config --system safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask ${{ matrix.task }}
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ strategy.job-index }}
          path: |
            target/tmp/soak
            target/suite
