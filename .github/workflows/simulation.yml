name: Simulation

on:
  schedule:
    - cron: "43 2 * * *"
  workflow_dispatch:
    inputs:
      seed:
        description: The DRAGNET_SEED of a run to repeat. By default, it depends on the date.
        type: string

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  simulate:
    name: ${{ matrix.command }}
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    strategy:
      fail-fast: false
      matrix:
        command: [sim, simulations]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # Simulations count up from the seed. The factor keeps the ranges of different days apart.
      - name: Choose the seed
        env:
          SEED: ${{ inputs.seed }}
        run: |
          day=$(($(date +%s) / 86400))
          seed=${SEED:-$((day * 10000))}
          [[ $seed =~ ^[0-9]{1,18}$ ]] || { echo "::error::the seed must be a number of at most 18 digits"; exit 1; }
          echo "DRAGNET_SEED=$seed" | tee --append "$GITHUB_ENV" "$GITHUB_STEP_SUMMARY"
      - uses: ./.github/actions/setup
      - uses: ./.github/actions/restore-build
      - if: matrix.command == 'sim'
        run: make xtask ARGS="sim --seed $DRAGNET_SEED --seeds 2000"
      # The step needs cargo-nextest and the build of the tests.
      - if: matrix.command == 'simulations'
        run: tools/setup.sh test && make xtask ARGS='verify build simulations'
