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
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v4
      - uses: mamba-org/setup-micromamba@v2
      - run: sudo apt-get update && tests/http/fetch target/http
      - run: tests/dependencies target/http
        env:
          ADVISORIES: required
      - uses: actions/upload-artifact@v4
        with:
          name: bill-of-materials
          path: target/http/quorate.cdx.json
