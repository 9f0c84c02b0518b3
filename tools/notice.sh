#!/usr/bin/env bash
# Prints NOTICE with the version of libyara that was linked. The repository's copy names the bundled one.
#
#   components.sh PACKAGE | notice.sh
set -euo pipefail

version=$(awk -F '|' '$2 == "libyara" { print $3 }')
[[ -n $version ]] || { echo "notice: the list of components has no libyara" >&2; exit 1; }
sed "s/^  libyara [0-9.]*,/  libyara $version,/" "$(dirname "${BASH_SOURCE[0]}")/../NOTICE"
