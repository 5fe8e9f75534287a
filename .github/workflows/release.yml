# The files of a release, for each tag. They are attached to a draft, which a maintainer publishes.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-latest
    timeout-minutes: 120
    # The program runs where the C library is at least that of this image.
    container: rust:1.100-bookworm
    steps:
      - uses: actions/checkout@v4
      - run: cargo xtask dist "$GITHUB_REF_NAME"
      - run: target/dist/quorate demo
      - uses: actions/upload-artifact@v4
        with:
          name: files
          path: target/debian/
          if-no-files-found: error

  # Apart from the build, so that no build script has the right to write.
  draft:
    needs: build
    runs-on: ubuntu-latest
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: files
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes "See CHANGELOG.md before an upgrade." ./*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
