# The tiers quick and ci, on each change. CONTRIBUTING.md says what they hold.
name: tests

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  # The two commands of the README, as a new user runs them: no root, no cache, nothing installed.
  quick:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - run: cargo run -- demo
      - run: cargo test --workspace

  # Stages that share a build share a job. Each limit is about twice what the job needs on two 2 GHz cores without a cache.
  ci:
    name: ci (${{ matrix.name }})
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        include:
          - name: tests
            stages: unit system fuzz format lint
          - name: simulator
            stages: sim sim-stack fuzz-core share lint-sim
          - name: clients
            stages: sources databases security etcd election http jobs task-users released dependencies
    container:
      # Debian's etcd, Prometheus, MariaDB and Go are those that the tests and the manual name.
      image: rust:1.100-bookworm
      # The tests make networks and mount file systems.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      - uses: Swatinem/rust-cache@v2
        with:
          key: ${{ matrix.name }}
          workspaces: |
            . -> target
            . -> target-sim
      - run: .ci/run ${{ matrix.stages }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ci-${{ matrix.name }}
          path: |
            target/logs/
            repro/
