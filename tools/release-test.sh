#!/usr/bin/env bash
# Runs the tests of the crates `engine` and `prefilter` with the libyara that releases link. Guided scans read libyara's
# internal tables, and all other tests use the bundled version.
#
# Its source archive is downloaded, unless LIBYARA names a copy.
set -euo pipefail
root=$(dirname "${BASH_SOURCE[0]}")/..
LIBYARA=$("$root/tools/release-libyara.sh" archive)
export LIBYARA
cd "$root"

tools/setup.sh build
# Selecting `dragnet` gives the dependencies the features of a release. It has no target with these names.
CARGO_BUILD_JOBS=${CARGO_BUILD_JOBS:-$(tools/resources.sh jobs)} \
    tools/libyara.sh cargo test --locked --no-fail-fast --package dragnet --package engine --package prefilter \
    --lib --test it --no-default-features --features dragnet/system-libyara
