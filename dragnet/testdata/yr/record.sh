#!/usr/bin/env bash
# Prints what `yr` finds here, a line per file in the order of their names.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cp -r "$(dirname "${BASH_SOURCE[0]}")"/{files,rules} "$work"
cd "$work"
# Not every system can have a file of this name in its copy of the repository.
mv files/odd.txt 'files/odd "name" \x41 ü.txt'
yr scan --output-format ndjson --print-strings --print-meta --print-tags --print-namespace \
    texts:rules/texts.yar web/shells:rules/web/shells.yar files | LC_ALL=C sort
