#!/usr/bin/env bash
# Fails if a program needs a shared library or a symbol version that RHEL 9, the oldest supported system, lacks.
#
#   check-portability.sh PROGRAM    prints each of them on a line
#
# Linking against a newer glibc than that of Debian 12 picks up newer versions of common functions.
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
export LC_ALL=C

declare -A newest=([GLIBC]=2.34 [GCC]=7.0.0 [OPENSSL]=3.0.0)

libraries=$(readelf --dynamic "$1" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p')
# Each line has a symbol and its version, as in "memcpy@GLIBC_2.14".
symbols=$(readelf --wide --dyn-syms "$1" | awk '$7 == "UND" && $8 ~ /@/ { print $8 }')
[[ $symbols == *@GLIBC_* ]] || { echo "check-portability: $1 imports nothing from glibc" >&2; exit 1; }

status=0
for library in $libraries; do
    case $library in
        libc.so.6 | libm.so.6 | libgcc_s.so.1 | libcrypto.so.3 | libssl.so.3 | ld-linux*) ;;
        *)
            echo "library $library"
            status=1
            ;;
    esac
done
while read -r version; do
    limit=${newest[${version%%_*}]:-}
    if [[ -z $limit ]] || ! printf '%s\n' "${version#*_}" "$limit" | sort --version-sort --check=quiet; then
        awk -F @ -v version="$version" '$2 == version { print "symbol", $0 }' <<<"$symbols"
        status=1
    fi
done < <(cut -d @ -f 2 <<<"$symbols" | sort --unique)
exit "$status"
