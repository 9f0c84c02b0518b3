#!/usr/bin/env bash
# Checks a local image and the packages in a directory before they are published.
#
#   release-check.sh IMAGE PACKAGES
#
# Every program of the image must start, and both engines must find a match in the sandbox. The image and each package
# must link at least the libyara that tools/release-libyara.sh pins, and name that version in their SBOM and licences.
# Each package must need only libraries and symbols that the oldest supported system has.
set -euo pipefail
[[ $# == 2 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
image=$1 packages=$2
here=$(dirname "${BASH_SOURCE[0]}")
pinned=$("$here/release-libyara.sh" version)
work=$(mktemp -d) container=
trap 'rm -rf "$work"; [[ -z $container ]] || docker rm "$container" >/dev/null' EXIT

fail() { printf 'release-check: %s\n' "$*" >&2; exit 1; }

# Runs a command of the image with the restrictions of a pod, and without a network.
run() {
    docker run --rm --pull never --read-only --network none --cap-drop ALL --security-opt no-new-privileges \
        --volume "$work:/data:ro" "$image" "$@"
}

# Checks the libyara version that a `dragnet` command reports, and the documents that ship with it.
check_libyara() { # NAME DOCUMENTS COMMAND...
    local name=$1 documents=$2 linked
    linked=$("${@:3}" yara -v) || fail "$name failed to report its libyara version"
    [[ $linked =~ ^[0-9]+\.[0-9]+\.[0-9]+$ ]] || fail "$name reports '$linked' as its libyara version"
    printf '%s\n' "$pinned" "$linked" | sort --version-sort --check=quiet ||
        fail "$name links libyara $linked, which is older than $pinned; build it with tools/release-build.sh"

    jq --exit-status --arg linked "$linked" '[.components[] | select(.name == "libyara") | .version] == [$linked]' \
        "$documents/sbom.cdx.json" >/dev/null || fail "the SBOM of $name does not name libyara $linked"
    zgrep --quiet --line-regexp --fixed-strings "libyara-$linked" "$documents/licences-of-others.txt.gz" ||
        fail "the licences of $name do not name libyara $linked"
    grep --quiet --fixed-strings "libyara $linked," "$documents/NOTICE" ||
        fail "the NOTICE of $name does not name libyara $linked"
    echo "$name links libyara $linked"
}

echo 'rule needle { strings: $ = "needle" condition: all of them }' >"$work/rules.yar"
echo 'a needle' >"$work/sample"
chmod -R a+rX "$work" # the image runs as another user

for program in dragnet orchestrator scan-worker kv-server operator statsd-filter git; do
    run "/$program" --version
done
for engine in libyara yara-x; do
    output=$(run /dragnet scan --json --no-cache --engine "$engine" --rules /data/rules.yar /data/sample)
    jq --exit-status --slurp 'last.receipt.matched == 1' <<<"$output" >/dev/null || fail "$engine found no match: $output"
done

# The image has no program that prints a file.
container=$(docker create --pull never "$image")
docker cp "$container:/usr/share/doc/dragnet" "$work/image-documents"
check_libyara "$image" "$work/image-documents" run /dragnet

for package in "$packages"/*.tar.gz "$packages"/*.deb; do
    [[ -f $package ]] || fail "no package matches $package"
    prefix=$(mktemp -d -p "$work")
    if [[ $package == *.deb ]]; then
        dpkg-deb --extract "$package" "$prefix"
        prefix=$prefix/usr
    else
        tar -xf "$package" -C "$prefix" --strip-components 1
    fi
    "$here/check-portability.sh" "$prefix/bin/dragnet" || fail "${package##*/} cannot run on RHEL 9; build it on Debian 12"
    check_libyara "${package##*/}" "$prefix/share/doc/dragnet" "$prefix/bin/dragnet"
done
