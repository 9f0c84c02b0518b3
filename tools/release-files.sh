#!/usr/bin/env bash
# Completes the files of a release. Needs Helm.
#
#   release-files.sh DIR    adds the charts and SHA256SUMS to the packages in DIR/files, and writes DIR/notes.md
#
# The chart's default image is the one in the variable REGISTRY.
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
out=$(realpath "$1")
cd "$(dirname "${BASH_SOURCE[0]}")/.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

fail() { printf 'release-files: %s\n' "$*" >&2; exit 1; }

compgen -G "$out/files/dragnet*.deb" >/dev/null || fail "$out/files has no packages; see tools/release-build.sh"

cp --recursive --dereference charts/dragnet charts/dragnet-crds "$work"
# `image.architectures` stays empty, because a mirror may hold only one architecture.
registry="  registry: \"${REGISTRY:-}\""
sed -i "s|^  registry: \"\"|$registry|" "$work/dragnet/values.yaml"
grep --quiet --fixed-strings "$registry" "$work/dragnet/values.yaml" || fail "failed to set image.registry in values.yaml"
helm package "$work/dragnet-crds" "$work/dragnet" --destination "$out/files"

awk '/^## / { sections++; next } sections == 1' CHANGELOG.md >"$out/notes.md"
cd "$out/files"
sha256sum dragnet* >SHA256SUMS
