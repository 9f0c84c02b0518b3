#!/usr/bin/env bash
# Builds a release for this machine's architecture. The packages and the image share one compilation.
#
#   release-build.sh DIR    writes the packages to DIR/packages, and the image's files to DIR/image
#
# The programs link the libyara that tools/release-libyara.sh pins. Its source archive is downloaded, unless LIBYARA
# names a copy.
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
out=$(realpath --canonicalize-missing "$1")
[[ ! -e $out ]] || { echo "release-build: $out already exists; remove it first" >&2; exit 1; }
root=$(dirname "${BASH_SOURCE[0]}")/..
LIBYARA=$("$root/tools/release-libyara.sh" archive)
export LIBYARA
cd "$root"

tools/setup.sh package
CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-$(tools/resources.sh jobs)} ROCKSDB_LIB_DIR=$(tools/rocksdb.sh --where) ROCKSDB_STATIC=1 \
    tools/libyara.sh cargo build --locked --profile dist --package dragnet --package operator --package statsd-filter \
    --no-default-features --features dragnet/system-libyara
programs=${CARGO_TARGET_DIR:-target}/dist
tools/libyara.sh tools/package.sh dist "$programs/dragnet" "$out/packages"
tools/libyara.sh tools/image-root.sh "$programs" "$out/image"
