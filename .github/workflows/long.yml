# The tier long, each night. Stages that share a build share a job.
name: long

on:
  schedule:
    - cron: "31 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  long:
    runs-on: ubuntu-latest
    timeout-minutes: 240
    container:
      # Debian's etcd, Prometheus, MariaDB and Go are those that the tests and the manual name.
      image: rust:1.100-bookworm
      # The tests make networks and mount file systems.
      options: --privileged --init --volume /dev:/dev
    strategy:
      fail-fast: false
      matrix:
        stages:
          - optimised leases package cgroups counts
          - bugs noticed timeline
          - seeds
          - properties
          - extended
          - kubernetes mariadb runbooks install dashboard traces containers
          - interfaces api replay
    steps:
      - uses: actions/checkout@v4
        with:
          # The last release is built from the history.
          fetch-depth: 0
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run ${{ matrix.stages }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.stages }}
          path: |
            target/logs/
            repro/
