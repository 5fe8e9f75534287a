# cargo deny, and the bill of materials. Also each night, because advisories appear without a change here.
name: dependencies

on:
  pull_request:
  push:
    branches: [main]
    tags: ["*"]
  schedule:
    - cron: "43 3 * * *"

permissions:
  contents: read

jobs:
  check:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    container:
      image: rust:1.100-bookworm
      # The tests make a network of their own.
      options: --privileged --init
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run dependencies advisories
      - uses: actions/upload-artifact@v4
        with:
          name: bill-of-materials
          path: target/quorate.cdx.json
