#!/usr/bin/env bash
# Compares the memory and disk space of this machine with what a build needs.
#
#   resources.sh jobs       print how many compilers fit in memory, at most one per core
#   resources.sh check GIB  fail unless one compiler fits, and the disk has GIB for the build and its downloads
#
# DRAGNET_BUILD_MEMORY_MIB replaces the detected memory.
set -euo pipefail

# The two largest crates can compile at the same time. The others need much less.
large_job_mib=3072 other_job_mib=1536
# The part of GIB for crates, system packages and RocksDB, which are outside the build directory.
downloads_mib=2048

fail() { printf 'setup: %s\n' "$*" >&2; exit 1; }

# Prints the machine's memory, or the lowest limit of the control groups around this process.
detect_memory_mib() {
    local group limits=(/sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes)
    group=$(sed -n 's/^0:://p' /proc/self/cgroup)
    while [[ $group == /?* ]]; do
        limits+=("/sys/fs/cgroup$group/memory.max")
        group=${group%/*}
    done
    { cat /proc/meminfo "${limits[@]}" 2>/dev/null || true; } |
        awk '/^MemTotal:/ { kib = $2 } /^[0-9]+$/ && $1 / 1024 < kib { kib = $1 / 1024 } END { print int(kib / 1024) }'
}

print_jobs() {
    local cores spare=$((memory - 2 * large_job_mib))
    local jobs=$((spare < 0 ? 1 : 2 + spare / other_job_mib))
    cores=$(nproc)
    echo $((jobs < cores ? jobs : cores))
}

check() { # GIB
    ((memory >= large_job_mib)) ||
        fail "building needs 4 GiB of memory, and this machine or container has $memory MiB." \
            "Add memory, or add swap space and set DRAGNET_BUILD_MEMORY_MIB=4096"
    local target=${CARGO_TARGET_DIR:-target} needed=$(($1 * 1024)) free used
    mkdir -p "$target"
    free=$(df -m --output=avail "$target" | awk 'NR == 2 { print $1 }')
    ((free < needed)) || return 0
    used=$(du -sm "$target/" 2>/dev/null | cut -f 1) || true # another build may remove files meanwhile
    ((used <= 1)) || used=$((used + downloads_mib)) # an earlier build has already stored them
    ((free + used >= needed)) ||
        fail "the build needs $1 GiB in $target, which has room for $(((free + used) / 1024))." \
            "Free some space, or set CARGO_TARGET_DIR to a directory on another disk"
}

memory=${DRAGNET_BUILD_MEMORY_MIB:-$(detect_memory_mib)}
[[ $memory =~ ^[1-9][0-9]{0,8}$ ]] || fail "DRAGNET_BUILD_MEMORY_MIB must be a number such as 4096, not '$memory'"
case $#:${1:-} in
    1:jobs) print_jobs ;;
    2:check) check "$2" ;;
    *) fail "usage: tools/resources.sh jobs | check GIB" ;;
esac
