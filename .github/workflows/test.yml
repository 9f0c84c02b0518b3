name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

env:
  RUSTUP_TOOLCHAIN: "1.95"

jobs:
  make:
    name: make ${{ matrix.target }}
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        target: [test, check, e2e, faults]
    steps:
      - uses: actions/checkout@v5
        with:
          # The protobuf check and the upgrade tests need the commits of earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      - if: matrix.target != 'test'
        uses: actions/setup-node@v5
        with:
          node-version: 20
      - if: matrix.target == 'e2e' || matrix.target == 'faults'
        uses: actions/setup-go@v5
        with:
          go-version: stable
          cache: false
      - name: Allow the user namespaces that the tests create
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      - if: matrix.target == 'test' || matrix.target == 'check'
        run: make ${{ matrix.target }}
      - if: matrix.target == 'e2e' || matrix.target == 'faults'
        run: sudo --preserve-env env PATH="$PATH" HOME="$HOME" make ${{ matrix.target }}
