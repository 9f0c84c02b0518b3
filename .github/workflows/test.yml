# Compiles the workspace once, and runs the test suites on that build. Also runs the README's commands on each system
# that it names. See docs/releasing.md.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

env:
  RUSTUP_TOOLCHAIN: "1.100"
  # A repository has 10 GB of caches, so those of pull requests would evict the ones that all runs can read.
  SAVE_CACHES: ${{ github.event_name == 'push' && github.ref == 'refs/heads/main' }}

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/setup
      - id: cache
        uses: ./.github/actions/restore-build
      # The step needs cargo-nextest.
      - run: tools/setup.sh test && make xtask ARGS='verify build'
      # `make check` reports the lints.
      - name: Add clippy's metadata of the dependencies to a new cache
        if: env.SAVE_CACHES == 'true' && steps.cache.outputs.hit != 'true'
        continue-on-error: true
        run: make xtask ARGS='verify clippy'
      - if: env.SAVE_CACHES == 'true' && steps.cache.outputs.hit != 'true'
        uses: actions/cache/save@v5
        with:
          path: ${{ steps.cache.outputs.paths }}
          key: ${{ steps.cache.outputs.key }}
      # Cargo compares modification times to the nanosecond. Artifacts and tar's default format do not keep those.
      - name: Pack the build
        env:
          PATHS: ${{ steps.cache.outputs.paths }}
        run: |
          tar --create --format posix --use-compress-program 'zstd -T0' --file "$RUNNER_TEMP/build.tar.zst" \
            --directory "$HOME" --files-from - <<<"${PATHS//"$HOME/"/}"
      - uses: actions/upload-artifact@v7
        with:
          name: test-build
          path: ${{ runner.temp }}/build.tar.zst
          compression-level: 0
          if-no-files-found: error
          overwrite: true
          retention-days: 1

  make:
    name: make ${{ matrix.target }}
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        # `tools` is the target whose job saves the cache of tools.
        include:
          - { target: test, tools: test }
          - { target: check, tools: check }
          - { target: e2e, tools: e2e }
          - { target: faults, tools: e2e }
    env:
      CACHED_TOOLS: |
        ~/.cache/dragnet/tools
        ~/.cache/dragnet/releases
        ~/.npm
    steps:
      - uses: actions/checkout@v5
        with:
          # The protobuf check and the upgrade tests need the commits of earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: actions/download-artifact@v8
        with:
          name: test-build
          path: ${{ runner.temp }}
      # tools/with-sources.sh then gives this checkout the modification times that the build recorded.
      - name: Unpack the build
        run: |
          tar --extract --zstd --file "$RUNNER_TEMP/build.tar.zst" --directory "$HOME"
          rm "$RUNNER_TEMP/build.tar.zst"
      - id: tools
        if: github.ref_type != 'tag'
        uses: actions/cache/restore@v5
        with:
          path: ${{ env.CACHED_TOOLS }}
          key: >-
            tools-ubuntu24-${{ matrix.tools }}-${{ hashFiles('tools/setup.sh', 'tools/build-release.sh', 'xtask/releases.txt',
            '**/requirements.txt', 'e2e/cluster/programs/**', 'web/ui/package-lock.json', 'charts/dragnet/Chart.yaml') }}
      - if: matrix.target == 'test' || matrix.target == 'check'
        run: make ${{ matrix.target }}
      - if: matrix.target == 'e2e' || matrix.target == 'faults'
        run: |
          sudo --preserve-env env PATH="$PATH" HOME="$HOME" make ${{ matrix.target }}
          sudo chown --recursive "$USER:" ~/.cache/dragnet ~/.npm
      - if: env.SAVE_CACHES == 'true' && matrix.tools == matrix.target && steps.tools.outputs.cache-hit != 'true'
        uses: actions/cache/save@v5
        with:
          path: ${{ env.CACHED_TOOLS }}
          key: ${{ steps.tools.outputs.cache-primary-key }}

  new-user:
    name: new user on ${{ matrix.image }}
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        image: ["debian:12", "debian:13", "ubuntu:24.04"]
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/free-disk-space
      - name: Allow user namespaces, as Debian does
        if: startsWith(matrix.image, 'debian')
        run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
      # These options make the container behave like a machine: all system calls, an init process and real file systems.
      - name: Run make demo and make test
        env:
          IMAGE: ${{ matrix.image }}
        run: |
          docker run --rm --privileged --init --shm-size 2g --volume /home --volume /tmp --volume /var/tmp \
            --volume "$PWD:/checkout:ro" "$IMAGE" /checkout/tools/new-user.sh /checkout
