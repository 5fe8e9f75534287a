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
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v4
      - run: cargo run -- demo
      - run: cargo test --workspace

  ci:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container:
      # Debian's etcd, Prometheus, MariaDB and Go are those that the tests and the manual name.
      image: rust:1.95-bookworm
      # The tests make networks and mount file systems.
      options: --privileged --init --volume /dev:/dev
    steps:
      - uses: actions/checkout@v4
      - uses: actions/setup-node@v4
        with:
          node-version: 22
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ci
          path: |
            target/logs/
            repro/
