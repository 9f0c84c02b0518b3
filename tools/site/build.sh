#!/usr/bin/env bash
# Builds the manual's site in target/site. Fails on a broken link or anchor, or a page that docs/README.md does not list.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools/mkdocs/bin
[ -x "$tools/mkdocs" ] || { echo "MkDocs is not installed: run tools/setup.sh docs" >&2; exit 1; }
export PYTHONDONTWRITEBYTECODE=1 NO_MKDOCS_2_WARNING=1
"$tools/python" -m unittest discover --quiet --start-directory tools/site
"$tools/mkdocs" build --strict --config-file tools/site/mkdocs.yml
echo "to read it: python3 -m http.server --bind 127.0.0.1 --directory target/site"
