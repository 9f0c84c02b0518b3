#!/usr/bin/env bash
# Builds programs of an earlier release for the upgrade tests, unless they are cached, and prints their directory.
# The directory also has the release's charts.
#
#   build-release.sh COMMIT [PROGRAM...]    by default, the orchestrator and the programs of the image
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

fail() { printf 'build-release: %s\n' "$*" >&2; exit 1; }

(($#)) || fail "usage: tools/build-release.sh COMMIT [PROGRAM...]"
commit=$(git rev-parse --quiet --verify "$1^{commit}") ||
    fail "this checkout lacks the commit $1; run 'git fetch --unshallow'"
shift
(($#)) || set -- orchestrator dragnet operator statsd-filter
releases=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/releases
out=$releases/$commit tree=$releases/tree
mkdir -p "$out"
exec 9>"$releases/lock"
flock 9

missing=()
for program; do [[ -x $out/$program ]] || missing+=("$program"); done
if ((${#missing[@]})); then
    rm -rf "$tree"
    mkdir "$tree"
    # With -m, Cargo sees new files and cannot mistake them for those of another release.
    git archive "$commit" | tar -xm -C "$tree"
    [[ ! -d $tree/charts ]] || cp -r "$tree/charts" "$out/"
    # With this checkout's profile and build directory, the dependencies that did not change are already compiled.
    sed -i '/^\[profile\./,$d' "$tree/Cargo.toml"
    sed -n '/^\[profile\.dev\]/,/^\[profile\.release\]/ { /^\[profile\.release\]/!p }' Cargo.toml >>"$tree/Cargo.toml"
    # Dragnet's own crates need no optimization here.
    for crate in crates/*; do sed -i "/^${crate#*/}\./d" "$tree/Cargo.toml"; done
    # A setting of their own gives them other file names, so that they never replace this checkout's.
    members=$(cargo metadata --no-deps --format-version 1 --manifest-path "$tree/Cargo.toml" | jq -r '.packages[].name')
    for member in $members; do sed -i "/^\[profile\.dev\.package\]/a $member.codegen-units = 16" "$tree/Cargo.toml"; done
    # Release 0.1 fails one of these assertions, which its own build did not have.
    sed -i '/^clap_builder\.debug-assertions/d' "$tree/Cargo.toml"
    build=$(cargo metadata --no-deps --format-version 1 | jq -r .build_directory)
    rocksdb() { grep -A 1 '^name = "librocksdb-sys"' "$1/Cargo.lock"; }
    [[ $(rocksdb "$tree") == "$(rocksdb .)" ]] || unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
    CARGO_INCREMENTAL=0 CARGO_BUILD_BUILD_DIR=$build CARGO_TARGET_DIR=$tree/target \
        cargo build --locked --manifest-path "$tree/Cargo.toml" --workspace "${missing[@]/#/--bin=}" >&2 9>&-
    for program in "${missing[@]}"; do
        strip -o "$out/$program.new" "$tree/target/debug/$program"
        mv "$out/$program.new" "$out/$program"
    done
    rm -rf "$tree"
fi
echo "$out"
