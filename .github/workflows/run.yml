# Provides the toolchains, and runs one script of .ci.
name: Run

on:
  workflow_call:
    inputs:
      command: {type: string, required: true}
      minutes: {type: number, required: true}

permissions:
  contents: read

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: ${{ inputs.minutes }}
    container:
      # Pins the Rust toolchain.
      image: rust:1.95.0-bookworm
      # The tests create network namespaces, cgroups and loop devices, and need orphans to be reaped.
      # /tmp is a volume, because Linux cannot mount an overlay on the container's own overlay.
      options: --privileged --init --cgroupns host --volume /dev:/dev --volume /tmp
    steps:
      - uses: actions/checkout@v4
        with:
          # The compatibility checks need the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v5
        with:
          go-version: "1.26"
          cache: false
      - uses: actions/setup-node@v4
        with:
          node-version: 20
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: /usr/local/bin/micromamba
          init-shell: none
      - name: Complete the toolchains
        run: |
          rustup component add clippy rustfmt
          apt-get update -q && apt-get install -qy python3-venv
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: ${{ inputs.command }}
