name: Nightly proofs

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  areas:
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
      - id: list
        working-directory: tests/proofs
        run: echo "names=$(jq --compact-output --null-input '$ARGS.positional | map(rtrimstr("/"))' --args -- */)" >>"$GITHUB_OUTPUT"

  # Each area has its own job, because a job may take at most six hours.
  prove:
    needs: areas
    strategy:
      fail-fast: false
      matrix:
        area: ${{ fromJSON(needs.areas.outputs.names) }}
    runs-on: ubuntu-24.04
    env:
      AREA: ${{ matrix.area }}
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v2
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - uses: Swatinem/rust-cache@v2
      # Some proofs create namespaces and mounts.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" tests/prove --full "$AREA"
      - name: Let the cache read what root has built
        run: sudo chown -R "$USER" target ~/.cargo
      - if: failure()
        uses: actions/upload-artifact@v4
        with:
          name: logs-${{ matrix.area }}
          path: target/proofs
