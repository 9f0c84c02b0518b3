#!/usr/bin/env bash
# Checks the version, the changelog and the variable REGISTRY, before a release spends hours on builds and tests.
#
#   release-preflight.sh TAG           for a release that is published
#   release-preflight.sh --rehearsal   allows a version that is marked as unreleased, and no REGISTRY
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
cd "$(dirname "${BASH_SOURCE[0]}")/.."

fail() { printf 'release-preflight: %s\n' "$*" >&2; exit 1; }

version=$(sed -n '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"/\1/p' Cargo.toml)
heading=$(sed -n '/^## / { p; q }' CHANGELOG.md)
registry=${REGISTRY:-}

if [[ $1 == --rehearsal ]]; then
    heading=${heading% (unreleased)}
else
    [[ $1 == "v$version" ]] || fail "the tag is $1, but Cargo.toml has version $version"
    [[ -n $registry ]] || fail "set the repository variable REGISTRY; see docs/releasing.md"
fi
[[ $heading == "## $version" ]] || fail "the top section of CHANGELOG.md must be '## $version'"

# Docker takes a first component without a dot or a port for a namespace of Docker Hub.
host='(localhost|[a-z0-9-]+(\.[a-z0-9-]+)+|[a-z0-9.-]+:[0-9]+)'
component='[a-z0-9]+(([._]|__|-+)[a-z0-9]+)*'
if [[ -z $registry ]]; then
    echo "release-preflight: REGISTRY is not set, which a release needs; see docs/releasing.md" >&2
elif [[ ! ${registry,,} =~ ^$host(/$component)*$ ]]; then
    fail "REGISTRY is '$registry'; set it to a host and a namespace, such as registry.example.com/team"
elif [[ $registry != "${registry,,}" ]]; then
    fail "REGISTRY is '$registry', but image names must be lower case; set it to ${registry,,}"
fi
