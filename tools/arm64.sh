#!/usr/bin/env bash
# Runs a command with Cargo and the C toolchain set up to cross-compile for Linux on arm64. Tests run under QEMU.
#
#   arm64.sh COMMAND...
#
# `tools/setup.sh arm64` installs the toolchain.
set -euo pipefail
here=$(dirname "${BASH_SOURCE[0]}")

triplet=aarch64-linux-gnu
export CC=$triplet-gcc CXX=$triplet-g++ AR=$triplet-ar LD=$triplet-ld OBJCOPY=$triplet-objcopy
# For the C code of build scripts, which run on this machine.
export HOST_CC=cc HOST_CXX=c++ HOST_AR=ar
export PKG_CONFIG_LIBDIR=/usr/lib/$triplet/pkgconfig PKG_CONFIG_ALLOW_CROSS=1
export CARGO_BUILD_TARGET=aarch64-unknown-linux-gnu
export CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=$CC CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_RUNNER=qemu-aarch64

"$here/rocksdb.sh"
ROCKSDB_LIB_DIR=$("$here/rocksdb.sh" --where)
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
exec "$@"
