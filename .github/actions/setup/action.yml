name: Set up the runner
description: >
  Installs the toolchains that `make` needs. Every job gets all of them, because build scripts run again if their
  environment changes.

runs:
  using: composite
  steps:
    - uses: ./.github/actions/free-disk-space
    - name: Allow the user namespaces that the tests create
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - shell: bash
      run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - uses: actions/setup-node@v5
      with:
        node-version: 26
        package-manager-cache: false
    - uses: actions/setup-python@v6
      with:
        python-version-file: .python-version
    - uses: actions/setup-java@v5
      with:
        distribution: temurin
        java-version: 25
    - uses: actions/setup-go@v7
      with:
        go-version: stable
        cache: false
