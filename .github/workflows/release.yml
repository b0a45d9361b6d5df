# Builds the downloads and the site for a tag, and keeps them as artifacts. It publishes nothing.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      matrix: &platforms
        include:
          - {platform: x86_64-linux, runner: ubuntu-24.04}
          - {platform: aarch64-linux, runner: ubuntu-24.04-arm}
          - {platform: aarch64-macos, runner: macos-15}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - &checkout
        uses: actions/checkout@v4
        with:
          persist-credentials: false
      - name: The tag is the version
        if: github.ref_type == 'tag'
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: rustup default 1.95.0
      - run: deploy/release build ${{ matrix.platform }}
      - uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.platform }}
          path: target/binaries/${{ matrix.platform }}

  pack:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - *checkout
      - uses: actions/download-artifact@v4
        with:
          pattern: "*64-*"
          path: target/binaries
      - run: deploy/release pack
      - uses: actions/upload-artifact@v4
        with:
          name: downloads
          path: target/downloads

  smoke:
    needs: pack
    strategy:
      fail-fast: false
      matrix: *platforms
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 15
    steps:
      - *checkout
      - uses: actions/download-artifact@v4
        with:
          name: downloads
          path: downloads
      - name: Install the wheel, and run a failover
        run: |
          python3 -m venv venv
          venv/bin/pip install --no-index --find-links downloads ottla-testing
          PATH=$PWD/venv/bin:$PATH deploy/test/smoke
      - name: Run the image
        if: runner.os == 'Linux'
        run: |
          image=$(docker load -q -i downloads/ottla-image-*-"$(dpkg --print-architecture)".tar.gz)
          docker run -d -p 127.0.0.1:7401:7401 "${image##* }" dev --nodes 1 --listen 0.0.0.0
          venv/bin/ottla cluster health --watch --exit-when-healthy --timeout 60s

  site:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - *checkout
      - run: rustup default 1.95.0
      - run: docs/site/build
      - uses: actions/upload-artifact@v4
        with:
          name: site
          path: target/site
