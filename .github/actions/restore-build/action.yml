name: Restore the build
description: Restores the crates, RocksDB and the build directory that a push to main cached. Tags get no cache.

outputs:
  paths:
    description: The cached directories, one per line
    value: ${{ steps.describe.outputs.paths }}
  key:
    description: The cache key of this checkout's compiler and dependencies
    value: ${{ steps.restore.outputs.cache-primary-key }}
  hit:
    description: Whether a cache with exactly that key was restored
    value: ${{ steps.restore.outputs.cache-hit }}

runs:
  using: composite
  steps:
    - id: describe
      shell: bash
      run: |
        {
          echo "prefix=build-ubuntu24-$(rustc --version | cut -d ' ' -f 2)-"
          echo 'paths<<END'
          printf '%s\n' "$HOME"/.cache/dragnet/{target,rocksdb} "$HOME"/.cargo/registry/{index,cache}
          echo END
        } >>"$GITHUB_OUTPUT"
    - id: restore
      if: github.ref_type != 'tag'
      uses: actions/cache/restore@v5
      with:
        path: ${{ steps.describe.outputs.paths }}
        key: ${{ steps.describe.outputs.prefix }}${{ hashFiles('Cargo.lock', 'Cargo.toml', '.cargo/config.toml', 'tools/rocksdb.sh') }}
        # Cargo never deletes outdated files. A push therefore starts a new cache from nothing, so that it does not grow.
        restore-keys: ${{ github.event_name != 'push' && steps.describe.outputs.prefix || '' }}
