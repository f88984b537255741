name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"
  CARGO_INCREMENTAL: "0"

jobs:
  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: Swatinem/rust-cache@v2
      # Some proofs create namespaces and mounts.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo

  other-systems:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
          - { name: macOS, runner: macos-15, command: cargo test --workspace }
          - { name: ARM Linux, runner: ubuntu-24.04-arm, command: cargo test --workspace }
          - { name: portable fallbacks, runner: ubuntu-24.04, command: OTTLA_PORTABLE=1 cargo test --test whole }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      - name: Use OpenSSL instead of LibreSSL, and a current bash
        if: runner.os == 'macOS'
        run: |
          brew install bash openssl@3
          echo "$(brew --prefix openssl@3)/bin" >>"$GITHUB_PATH"
      - run: ${{ matrix.command }} --locked --no-fail-fast
