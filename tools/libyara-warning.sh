#!/usr/bin/env bash
# Warns if a program links an older libyara than releases do, and prints the command that builds it again without one.
#
#   libyara-warning.sh TARGET COMMAND...    TARGET is the make target that built it, and COMMAND runs `dragnet`
set -euo pipefail
(($# >= 2)) || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
target=$1
shift
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
pinned=$("$root/tools/release-libyara.sh" version)

# An image for another architecture cannot run here, which must not fail its build.
if ! linked=$("$@" yara -v); then
    problem="failed to read the version of libyara in this build. The bundled one lacks security fixes."
elif printf '%s\n' "$pinned" "$linked" | sort --version-sort --check=quiet; then
    exit 0
else
    problem="this build links libyara $linked, which lacks security fixes: a crafted file can crash its scan or falsify the result."
fi

archive=target/yara-$pinned.tar.gz
arguments=("$target")
# make exports these only if the user set them.
for name in PREFIX DESTDIR IMAGE DOCKER; do
    [[ -z ${!name:-} ]] || arguments+=("$name=${!name}")
done
if [[ -n ${CARGO_TARGET_DIR:-} && $CARGO_TARGET_DIR != "${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/target" ]]; then
    arguments+=("CARGO_TARGET_DIR=$CARGO_TARGET_DIR")
fi
arguments+=("LIBYARA=$archive")

{
    printf '\nwarning: %s\nTo link libyara %s, run:\n\n' "$problem" "$pinned"
    printf '    cd %q && tools/release-libyara.sh download %q && make' "$root" "$archive"
    printf ' %q' "${arguments[@]}"
    printf '\n'
} >&2
