#!/usr/bin/env bash
# Runs a command with the libyara whose source archive the variable LIBYARA names. Without it, only runs the command.
#
#   libyara.sh COMMAND...
#
# The library is built into the cache once. Cargo links it if it is given `--no-default-features` and the feature
# `system-libyara`; see docs/operations/system-libyara.md.
set -euo pipefail

fail() { printf 'libyara: %s\n' "$*" >&2; exit 1; }

(($#)) || fail "usage: LIBYARA=ARCHIVE tools/libyara.sh COMMAND..."
[[ -n ${LIBYARA:-} ]] || exec "$@"
[[ -f $LIBYARA ]] || fail "$LIBYARA is not a file; set LIBYARA to a source archive of YARA, such as yara_4.5.8.orig.tar.gz"

# These match the build.rs of yara-sys with the features in Cargo.toml and the flags in .cargo/config.toml, so that only
# the version differs.
flags=(-O3 -fPIC -fsigned-char -ffunction-sections -fdata-sections -w -DNDEBUG -DYR_DEBUG_VERBOSITY=0
    -DPOSIX -DUSE_LINUX_PROC -DHAVE_LIBCRYPTO -DBUCKETS_128 -DCHECKSUM_1B
    -DCUCKOO_MODULE -DDEX_MODULE -DDOTNET_MODULE -DHASH_MODULE -DMACHO_MODULE -DMAGIC_MODULE)

build() (
    rm -rf "$folder"
    mkdir "$folder"
    tar -xf "$LIBYARA" -C "$folder" --strip-components 1 --no-same-owner || fail "failed to unpack $LIBYARA"
    [[ -f $folder/libyara/include/yara/libyara.h ]] || fail "$LIBYARA is not a source archive of YARA"
    echo "libyara: building $LIBYARA" >&2
    cd "$folder/libyara"
    mapfile -t sources < <(find . -name '*.c' ! -path './proc/*' ! -path '*/pb_tests/*' ! -path '*/demo/*' | sort)
    sources+=(proc/linux.c)
    printf '%s\n' "${sources[@]}" | xargs -P "$(nproc)" -I {} cc "${flags[@]}" -I. -Iinclude -Imodules -c {} -o {}.o ||
        fail "failed to compile $LIBYARA; run tools/setup.sh build"
    ar qcs libyara.a "${sources[@]/%/.o}"
    mv libyara.a ..
)

# Another archive gets another folder, which makes Cargo link again.
cache=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/libyara
folder=$cache/$(cat - "$LIBYARA" <<<"${flags[*]}" | sha256sum | cut -c1-16)
mkdir -p "$cache"
{
    flock 9
    [[ -e $folder/libyara.a ]] || build
} 9>"$cache/lock"

# tools/components.sh reads DRAGNET_LIBYARA_SOURCE.
export YARA_INCLUDE_DIR=$folder/libyara/include YARA_LIBRARY_PATH=$folder DRAGNET_LIBYARA_SOURCE=$folder
exec "$@"
