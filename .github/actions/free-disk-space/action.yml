name: Free disk space
description: >
  Removes unused SDKs. A runner guarantees 14 GB. `make test` needs 12 GiB, and `make e2e` adds tools, releases and a
  cluster.

runs:
  using: composite
  steps:
    - shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
