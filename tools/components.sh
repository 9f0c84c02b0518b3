#!/usr/bin/env bash
# Lists the third-party code in a build for this machine. tools/sbom.sh and tools/licences.sh format the list.
#
#   components.sh PACKAGES [FILE...]
#
# PACKAGES are the workspace packages that ship, separated by commas, and must include dragnet. FILEs are the system's
# files that ship with them, such as shared libraries.
#
# Each line is PURL|NAME|VERSION|LICENCE, followed by |PATH for each licence text. Unknown values are empty.
set -euo pipefail
shopt -s nullglob inherit_errexit
cd "$(dirname "${BASH_SOURCE[0]}")/.."
[[ $# -ge 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
IFS=, read -ra packages <<<"$1"
shift

fail() { printf 'components: %s\n' "$*" >&2; exit 1; }

component() { # PURL_WITHOUT_VERSION NAME VERSION LICENCE [TEXT...]
    local IFS='|' version=${3//+/%2B}
    echo "pkg:$1${version:+@${version//:/%3A}}${qualifiers:-}|${*:2}"
}

# Prints the dotted version that a header defines in one or several macros.
defined() { # HEADER MACRO_PATTERN
    sed -En "s/^#define +($2) +\"?([0-9.]+).*/\2/p" "$1" | paste -sd . | grep . || fail "$1 does not define $2"
}

# Lists the C and C++ libraries whose sources a crate bundles. Keep NOTICE in step with these.
bundled_libraries() { # CRATE DIRECTORY
    local version source
    case $1 in
        aws-lc-sys)
            version=$(defined "$2/aws-lc/include/openssl/base.h" AWSLC_VERSION_NUMBER_STRING)
            component generic/aws-lc aws-lc "$version" "" "$2"/aws-lc/{,third_party/fiat/}LICENSE
            ;;
        bzip2-sys)
            version=${2##*+}
            component generic/bzip2 bzip2 "$version" bzip2-1.0.6 "$2/bzip2-$version/LICENSE"
            ;;
        librocksdb-sys)
            version=$(defined "$2/rocksdb/include/rocksdb/version.h" 'ROCKSDB_MAJOR|ROCKSDB_MINOR|ROCKSDB_PATCH')
            component generic/rocksdb rocksdb "$version" "Apache-2.0 AND BSD-3-Clause" "$2"/rocksdb/LICENSE.{Apache,leveldb}
            # The crate's copy of Snappy's header has an outdated version.
            version=$(grep -Po '^project\(Snappy VERSION \K[0-9.]+' "$2/snappy/CMakeLists.txt") || fail "$2 has no Snappy version"
            component generic/snappy snappy "$version" BSD-3-Clause "$2/snappy/COPYING"
            ;;
        libsqlite3-sys)
            version=$(defined "$2/sqlite3/sqlite3.h" SQLITE_VERSION)
            component generic/sqlite sqlite "$version" blessing
            ;;
        libz-sys)
            version=$(defined "$2/src/zlib/zlib.h" ZLIB_VERSION)
            component generic/zlib zlib "$version" Zlib "$2/src/zlib/LICENSE"
            ;;
        lz4-sys)
            version=$(defined "$2/liblz4/lib/lz4.h" 'LZ4_VERSION_[A-Z]+')
            component generic/lz4 lz4 "$version" BSD-2-Clause "$2/liblz4/lib/LICENSE"
            ;;
        yara-sys)
            source=${DRAGNET_LIBYARA_SOURCE:-$2/yara}
            version=$(defined "$source/libyara/include/yara/libyara.h" 'YR_[A-Z]+_VERSION')
            component generic/yara libyara "$version" BSD-3-Clause "$source/COPYING"
            ;;
        zstd-sys)
            version=$(defined "$2/zstd/lib/zstd.h" 'ZSTD_VERSION_[A-Z]+')
            component generic/zstd zstd "$version" BSD-3-Clause "$2/zstd/LICENSE"
            ;;
        libbz2-rs-sys | linux-raw-sys) ;; # pure Rust
        *-sys) fail "the crate $1 may bundle a C library; add it to tools/components.sh" ;;
    esac
}

# Prints the path of the licence text for a crate that is published without one: the text of its project, or else the
# standard text of its licence. Reads the sources' directories from MANIFESTS, one per line.
missing_licence() { # CRATE LICENCE MANIFESTS
    local sibling
    case $1:$2 in
        yara-x:BSD-3-Clause | yara-x-*:BSD-3-Clause) echo tools/licence-texts/yara-x.txt; return ;;
        alloc-stdlib:BSD-3-Clause) sibling=alloc-no-stdlib ;;
        tonic-*:MIT) sibling=tonic ;;
        *:"Apache-2.0 WITH LLVM-exception") sibling=wasmtime ;;
        *:Apache-2.0 | *" OR Apache-2.0" | *[:\ ]"Apache-2.0 OR "*) echo LICENSE; return ;;
        *:MIT) echo tools/licence-texts/MIT.txt; return ;;
        *) fail "the crate $1 has no licence file; add its text to tools/components.sh" ;;
    esac
    sibling=$(grep -E -m 1 "/$sibling-[0-9][^/]*$" <<<"$3") || fail "the sources of $sibling were not found"
    echo "$sibling/LICENSE"
}

# Procedural macros, build dependencies and test dependencies do not ship. Workspace crates are not third-party code.
crates() {
    local -A directories
    local manifests directory name version licence texts
    manifests=$(cargo metadata --locked --format-version 1 | grep -Po '"manifest_path":"\K[^"]*(?=/Cargo.toml")')
    while read -r directory; do directories[${directory##*/}]=$directory; done <<<"$manifests"
    cargo tree --locked "${packages[@]/#/--package=}" --edges normal,no-proc-macro --prefix none --format '{p}|{l}' |
        sed -En 's/ \(\*\)$//; / \(\/.*\)\|/d; s| ?/ ?| OR |g; s/^([^ ]+) v([^ |]+)[^|]*\|/\1 \2 /p' | sort -u |
        while read -r name version licence; do
            directory=${directories[$name-$version]:-}
            [[ -n $directory ]] || fail "the sources of $name $version were not found"
            texts=("$directory"/{[Ll][Ii][Cc][Ee][Nn][CcSs][Ee],COPYING,COPYRIGHT,NOTICE}*)
            [[ ${#texts[@]} -gt 0 ]] || texts[0]=$(missing_licence "$name" "$licence" "$manifests")
            component "cargo/$name" "$name" "$version" "$licence" "${texts[@]}"
            bundled_libraries "$name" "$directory"
        done
    component generic/rust-std rust-std "$(rustc --version | cut -d ' ' -f 2)" "MIT OR Apache-2.0" LICENSE
}

# The UI's build writes the name, version, licence and licence text of each bundled package to this file.
npm_packages() {
    local notices=web/ui/dist/licenses.txt name version licence
    sed -En 's/^([@a-z][^ ]*) ([0-9]+\.[0-9]+\.[^ ]+) \((.*)\)$/\1 \2 \3/p' "$notices" |
        while read -r name version licence; do
            component "npm/${name/@/%40}" "$name" "$version" "$licence" "$notices"
        done
}

# Prints the paths of the system's files that crates/engine/build.rs and dragnet/build.rs put into the program.
embedded_files() {
    local flags flag
    flags=$(pkg-config --static --libs-only-l libmagic jansson)
    for flag in $flags -lstdc++ -lgcc; do
        [[ $flag == -lm || $flag == -lpthread ]] || c++ -print-file-name="lib${flag#-l}.a"
    done | xargs realpath --quiet --canonicalize-existing || true # libstdc++.a is optional
    realpath --quiet --canonicalize-existing "${DRAGNET_MAGIC_DATABASE:-/usr/share/misc/magic.mgc}" || true
}

# Lists the Debian package that owns a file. Other files get their own name, and a version if pkg-config has one.
system_file() { # FILE
    local owner name version architecture source
    # /lib may be a link to /usr/lib, and a package knows only one of the two.
    owner=$(dpkg-query --search "${1#/usr}" "/usr${1#/usr}" 2>/dev/null | grep -v '^diversion' | head -n 1) || true
    if [[ -z $owner ]]; then
        name=${1##*/} name=${name%%.*}
        version=$(pkg-config --modversion "$name" 2>/dev/null || pkg-config --modversion "${name#lib}" 2>/dev/null || true)
        component "generic/${name//+/%2B}" "$name" "$version" ""
        return
    fi
    owner=$(dpkg-query --show --showformat '${Package} ${Version} ${Architecture} ${source:Package}' "${owner%%: *}")
    read -r name version architecture source <<<"$owner"
    qualifiers="?arch=$architecture&upstream=$source" component "deb/$distribution/${name//+/%2B}" "$name" "$version" "" \
        "/usr/share/doc/$name/copyright"
}

distribution=$(sed -n 's/^ID=//p' /etc/os-release)
embedded=$(embedded_files)
{
    crates
    npm_packages
    for file in $embedded "$@"; do system_file "$file"; done
} | LC_ALL=C sort -u
