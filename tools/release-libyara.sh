#!/usr/bin/env bash
# Pins the libyara that releases link instead of the bundled one.
#
#   release-libyara.sh version          prints its version
#   release-libyara.sh download FILE    downloads its source archive to FILE, and verifies it
#   release-libyara.sh verify FILE      fails unless FILE is that archive
#   release-libyara.sh archive          prints the path of a verified copy: LIBYARA, or else a download in the cache
set -euo pipefail

# docs/releasing.md describes how to update these.
version=4.5.8
sha256=c322414975ff6f701149856613afdcd92a7e6939c284c798ae3c85618197efaa
url=https://github.com/VirusTotal/yara/archive/refs/tags/v$version.tar.gz

fail() { printf 'release-libyara: %s\n' "$*" >&2; exit 1; }

verify() { # FILE
    local found
    [[ -f $1 ]] || fail "$1 is not a file"
    found=$(sha256sum <"$1" | cut -d ' ' -f 1)
    [[ $found == "$sha256" ]] ||
        fail "$1 has the SHA-256 $found, but the archive of YARA $version has $sha256; see docs/releasing.md"
}

download() { # FILE
    mkdir -p "$(dirname "$1")"
    curl --fail --silent --show-error --location --proto '=https' --max-time 300 --retry 3 --output "$1" "$url" ||
        fail "failed to download $url; set LIBYARA to a copy of it"
    verify "$1"
}

archive() {
    local file=${LIBYARA:-${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/libyara/yara-$version.tar.gz}
    if [[ -n ${LIBYARA:-} ]]; then
        verify "$file"
    elif ! (verify "$file") 2>/dev/null; then
        download "$file"
    fi
    realpath "$file"
}

case $#:${1:-} in
    1:version) echo "$version" ;;
    1:archive) archive ;;
    2:download) download "$2" ;;
    2:verify) verify "$2" ;;
    *) sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64 ;;
esac
