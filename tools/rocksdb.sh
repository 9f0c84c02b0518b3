#!/usr/bin/env bash
# Builds RocksDB into the cache, from the sources in the librocksdb-sys crate.
#
# The crate's own build compiles 340 files separately, which takes 14 minutes on 2 cores. This script makes a unity build,
# which parses the headers only a few times, and does not optimize code that a read-only server rarely or never runs.
#
#   rocksdb.sh          build it, unless it is there
#   rocksdb.sh --where  only print its folder, for ROCKSDB_LIB_DIR: the crate links what it finds there
#
# CXX, LD and AR choose the toolchain.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# As the crate's build.rs has them for Linux, and with the features that Cargo.toml chooses.
flags=(-std=c++20 -fPIC -ffunction-sections -fdata-sections -w -include cstdint -DNDEBUG
    -DOS_LINUX -DROCKSDB_PLATFORM_POSIX -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
    -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION
    -DSNAPPY -DLZ4 -DZSTD -DZLIB -DBZIP2)

# Features that Dragnet does not use. Only unused functions of the C API refer to them, which the linker discards.
omitted='^tools/|^test_util/transaction|^utilities/transactions/(lock/|optimistic_|pessimistic_|transaction_|write_)'
omitted+='|^utilities/(agg_merge|blob_db|cache_dump|cassandra|fault_injection|persistent_cache|simulator_cache|sorted_run)'

# Sources that are compiled without optimization: compaction, live writes, opening and repairing a database, option
# parsing, and utilities. Lookups, iteration and writing SST files must stay out of this list.
unoptimized='^(utilities|test_util|logging|db/compaction)/|^trace_replay/trace_'
unoptimized+='|^db/db_impl/db_impl_(compaction_flush|debug|experimental|files|follower|open|secondary|write)'
unoptimized+='|^db/(builder|db_filesnapshot|db_info_dumper|error_handler|event_helpers|experimental|external_sst|flush_)'
unoptimized+='|^db/(forward_iterator|import_|internal_stats|repair|transaction_log|version_builder|version_edit|wal_|write_thread)'
unoptimized+='|^db/blob/blob_(file_builder|file_partition|write_batch)|^file/(delete_scheduler|sst_file_manager)'
unoptimized+='|^env/(env_chroot|env_encryption|file_system_tracer|fs_on_demand|fs_remap|mock_env)'
unoptimized+='|^options/(cf_|configurable|db_|options_)|^memtable/(hash_|vectorrep|wbwi)'
unoptimized+='|^table/(cuckoo/|plain/|external_table|sst_file_dumper)'

read -ra compiler <<<"${CXX:-g++}"
version=$(sed -n '/^name = "librocksdb-sys"/{n;s/^version = "\(.*\)"/\1/p}' Cargo.lock)
folder=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/rocksdb/$version-$(sha256sum <<<"${flags[*]} $omitted $unoptimized${CXX:-}" | cut -c1-8)
if [ "${1:-}" = --where ]; then
    echo "$folder"
    exit
fi
mkdir -p "$folder"
# A concurrent run waits here, and then finds the library.
exec 9>"$folder/lock"
flock 9
[ ! -e "$folder/librocksdb.a" ] || exit 0

at_a_time=$(tools/resources.sh jobs)
# Half of the parts are optimized. With fewer than 8, each would need too much memory.
parts=$((at_a_time < 2 ? 8 : at_a_time * 4))
echo "setup: building RocksDB, which takes some minutes"
work=$(mktemp -d "$folder/build.XXXXXX")
trap 'rm -rf "$work"' EXIT

packages=$(cargo metadata --locked --format-version 1 | tr ',' '\n')
sources_of() { # CRATE
    sed -n "s|^\"manifest_path\":\"\(.*/$1-[0-9][^/]*\)/Cargo.toml\".*|\1|p" <<<"$packages" | head -n 1
}
crate=$(sources_of librocksdb-sys) lz4=$(sources_of lz4-sys) zstd=$(sources_of zstd-sys)
headers=(-I"$crate/snappy" -I"$lz4/liblz4/lib" -I"$zstd/zstd/lib" -I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate")

sed 's|^util/build_version|build_version|' "$crate/rocksdb_lib_sources.txt" | grep -vE "$omitted" >"$work/sources"
# Reads source paths and writes the parts that include them, named part-GROUP-*.cc.
write_parts() { # GROUP
    sed 's|.*|#include "&"|' >"$work/includes"
    split --number="l/$((parts / 2))" --additional-suffix=.cc "$work/includes" "$work/part-$1-"
}
grep -vE "$unoptimized" "$work/sources" | write_parts optimized
grep -E "$unoptimized" "$work/sources" | write_parts unoptimized
# One part: says how many are done, since the whole takes minutes.
compile='
    part=$1 parts=$2
    shift 2
    case ${part##*/} in part-optimized-*) level=-O2 ;; *) level=-O0 ;; esac
    "$@" "$level" -c "$part" -o "$part.new" && mv "$part.new" "$part.o" &&
        echo "setup: RocksDB, $(find "${part%/*}" -name "part-*.o" | wc -l) of $parts parts"'
printf '%s\0' "$work"/part-*.cc |
    xargs -0 -P "$at_a_time" -I {} sh -c "$compile" sh {} "$parts" "${compiler[@]}" "${flags[@]}" "${headers[@]}"
# A linker keeps the first copy of an inline function, but reads the members of an archive in any order. Merging the
# parts here keeps the optimized copies.
"${LD:-ld}" --relocatable --unique -o "$work/rocksdb.o" "$work"/part-optimized-*.o "$work"/part-unoptimized-*.o
"${AR:-ar}" crs "$work/librocksdb.a" "$work/rocksdb.o"
mv "$work/librocksdb.a" "$folder/"
