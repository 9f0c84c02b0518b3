#!/usr/bin/env bash
# Runs a command with the shared build directory set up for this checkout.
#
#   with-sources.sh COMMAND...
#
# Cargo compares modification times, which mean nothing across checkouts: a fresh clone would recompile everything, and
# an older checkout would run a newer one's code. This script records the hash and the time of every source. When
# another checkout takes over the directory, its unchanged files get the recorded times and the others are touched.
# This relies on no crate compiling a file outside its own directory, which `cargo xtask verify tidy` checks.
set -euo pipefail

target=${CARGO_TARGET_DIR:?is not set}
# The checkout that used the directory last, and a line "HASH TIME PATH" for each of its files and directories.
owner=$target/sources.owner record=$target/sources

sources() { # FIND_ARGUMENTS...
    find . \( -name .git -o -name node_modules -o -path ./target -o -path ./fuzz/target \) -prune -o "$@"
}

# Directories have the hash "-". Cargo reads their times to notice added and removed files.
list() {
    awk -F '\t' -v OFS='\t' 'NR == FNR { hash[substr($0, 35)] = substr($0, 1, 32); next }
        { print ($2 in hash ? hash[$2] : "-"), $0 }' <(sources -type f -exec md5sum {} +) <(sources ! -type l -printf '%T@\t%p\n')
}

# The marker tells a new clone from an earlier one at the same path.
identity() {
    [ -e target/checkout ] || { mkdir -p target && : >target/checkout; }
    printf '%s\n%s\n' "$(pwd -P)" "$(stat -c '%i %z' target/checkout)"
}

save() {
    list >"$record.new"
    mv "$record.new" "$record"
    identity >"$owner"
}

# Prints "TIME PATH" for each source that is as recorded. A directory must also have the same entries.
unchanged() {
    awk -F '\t' -v OFS='\t' '
        function parent(path) { sub(/\/[^\/]*$/, "", path); return path }
        NR == FNR { hash[$3] = $1; time[$3] = $2; next }
        { present[$3] = 1; if (!($3 in hash)) differs[parent($3)] = 1; else if (hash[$3] != $1) differs[$3] = 1 }
        END {
            for (path in hash) if (!(path in present)) differs[parent(path)] = 1
            for (path in hash) if (path in present && !(path in differs)) print time[path], path
        }' "$record" <(list)
}

take_over() {
    local time path
    sources ! -type l -exec touch {} +
    [ -e "$owner" ] || return 0
    # A build without this script may have compiled other sources than the recorded ones. It leaves newer dep-info files.
    [ -z "$(find "$target/" -name '*.d' -newer "$record" -print -quit)" ] || return 0
    unchanged | while IFS=$'\t' read -r time path; do
        # The fuzzer includes private modules of other crates, so each checkout compiles it again.
        [[ $path == ./fuzz/* ]] || touch -d "@$time" "$path"
    done
}

# Clippy's settings lie outside the crates too, so Cargo may be watching the copy in another checkout.
lint_settings_changed() {
    [ -e clippy.toml ] && ! grep -qs "^$(md5sum <clippy.toml | cut -c 1-32)" "$record"
}

mkdir -p "$target"
exec 9>"$target/sources.lock"
flock --nonblock 9 || { echo "waiting for another make that uses $target" >&2 && flock 9; }
[ "$(identity)" = "$(cat "$owner" 2>/dev/null)" ] || take_over
! lint_settings_changed || sources -name '*.rs' -exec touch {} +
save
trap save EXIT
"$@" 9>&-
