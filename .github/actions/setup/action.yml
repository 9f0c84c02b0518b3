name: Set up the runner
description: >
  Installs the toolchains that `make` needs. Every job gets all of them, because build scripts run again if their
  environment changes.

runs:
  using: composite
  steps:
    # A runner guarantees 14 GB. `make test` needs 12 GiB, and `make e2e` adds tools, releases and a cluster.
    - name: Remove unused SDKs to free disk space
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - name: Allow the user namespaces that the tests create
      shell: bash
      run: sudo sysctl kernel.apparmor_restrict_unprivileged_userns=0
    - shell: bash
      run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
    - uses: mamba-org/setup-micromamba@v2
      with:
        init-shell: none
    - uses: actions/setup-node@v5
      with:
        node-version: 20
        package-manager-cache: false
    - uses: actions/setup-go@v5
      with:
        go-version: stable
        cache: false
