#!/usr/bin/env bash
# Makes sure that this machine can build, test and measure Dragnet. Safe to repeat; takes a moment when nothing is missing.
#
#   tools/setup.sh build    what building, and so the demo, needs
#   tools/setup.sh package  that, and what packages are made with
#   tools/setup.sh test     build dependencies, and the peers that `make test` compares with
#   tools/setup.sh check    build dependencies, and the linters of `make check`
#   tools/setup.sh          that, and what tests and benches need: peers, foreign clients, a server for object
#                           storage, Prometheus' own check of alerts, Spark, a Kubernetes cluster
#
# On Debian and its kin, missing packages are installed when we are root or sudo asks for no password; else the one command to
# run is printed. Rust is never installed from here: that is the user's toolchain.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

say() { printf 'setup: %s\n' "$*"; }
fail() { printf 'setup: %s\n' "$*" >&2; exit 1; }
have() { command -v "$1" >/dev/null 2>&1; }
PATH=$PATH:/usr/sbin:/sbin # where Debian has what only root needs

# The C compiler finds OpenSSL's headers: libyara's hash module is built against them.
have_openssl_headers() { echo '#include <openssl/evp.h>' | gcc -E - >/dev/null 2>&1; }

# libmagic, its decompressors and Jansson are linked statically, for libyara's modules `magic` and `cuckoo`.
have_archive() { [ -f "$(gcc -print-file-name="lib$1.a" 2>/dev/null)" ]; }

# RocksDB's bindings are made while it is built, by a clang that is loaded as a library and has its own headers beside it.
have_libclang() {
    compgen -G '/usr/lib/llvm-*/lib/libclang*.so*' >/dev/null && compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' >/dev/null
}

# A virtual environment gets its own pip, from a package of its own on Debian.
have_venv() { python3 -c 'import ensurepip, venv' >/dev/null 2>&1; }

# Debian names of what is missing, in `missing`.
find_missing() {
    missing=()
    have gcc || missing+=(gcc libc6-dev)
    have g++ || missing+=(g++)
    have make || missing+=(make)
    have pkg-config || missing+=(pkg-config)
    have mold || missing+=(mold)
    have_openssl_headers || missing+=(libssl-dev)
    have_archive magic || missing+=(libmagic-dev)
    have_archive z || missing+=(zlib1g-dev)
    have_archive bz2 || missing+=(libbz2-dev)
    have_archive lzma || missing+=(liblzma-dev)
    have_archive jansson || missing+=(libjansson-dev)
    have git || missing+=(git)
    have_libclang || missing+=(libclang-dev)
    [ "$for" != build ] || return 0
    ! have dpkg || have dpkg-shlibdeps || missing+=(dpkg-dev)
    [ "$for" != package ] || return 0
    if [ "$for" != test ]; then
        have shellcheck || missing+=(shellcheck)
        have node || missing+=(nodejs)
        have npm || missing+=(npm)
        have python3 && have_venv || missing+=(python3-venv)
    fi
    [ "$for" != check ] || return 0
    have yara || missing+=(yara) # the peers in benches and in tests that compare answers
    have chrt || missing+=(util-linux)
    have redis-server || missing+=(redis-server)
    have redis-cli && have redis-benchmark || missing+=(redis-tools)
    have openssl || missing+=(openssl)
    have curl || missing+=(curl)
    have jq || missing+=(jq)
    have pgrep && have sysctl || missing+=(procps)
    # Tests build their archives with these. bsdtar is also the peer in the scan benchmark.
    have zip || missing+=(zip)
    have unzip || missing+=(unzip)
    have 7z || missing+=(p7zip-full)
    have bzip2 || missing+=(bzip2)
    have xz || missing+=(xz-utils)
    have zstd || missing+=(zstd)
    have bsdtar || missing+=(libarchive-tools)
    have gcab || missing+=(gcab)
    have gsf || missing+=(libgsf-bin)
    have rpmbuild || missing+=(rpm)
    have xorriso || missing+=(xorriso)
    have python3 || missing+=(python3)
    [ "$for" != test ] || return 0
    # Clients that the key-value server must get along with; the tests install them by their lock files. Spark also needs Java.
    have java && have javac || missing+=(default-jdk-headless)
    have mvn || missing+=(maven)
    have chromium || missing+=(chromium) # for the tests of the web UI
    # Nodes of the cluster that tests run on: containers, their networks, keys. The rest is built from published Go modules.
    have containerd || missing+=(containerd)
    have runc || missing+=(runc)
    [ -x /usr/lib/cni/bridge ] || missing+=(containernetworking-plugins)
    have iptables || missing+=(iptables)
    have ip && have ss || missing+=(iproute2)
}

install_missing() {
    local as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        have sudo && sudo -n true 2>/dev/null ||
            fail "please run: sudo apt-get update && sudo apt-get install -y --no-install-recommends ${missing[*]}"
        as_root=(sudo -n)
    fi
    local apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -o Dpkg::Use-Pty=0)
    local install=("${apt[@]}" install -y --no-install-recommends "${missing[@]}")
    say "installing ${missing[*]}"
    local service services=()
    for service in redis-server containerd; do
        case " ${missing[*]} " in *" $service "*) services+=("$service.service") ;; esac
    done
    [ "${#services[@]}" -eq 0 ] || without_starting "${as_root[@]}"
    # The package lists are fetched only when the ones here do not do: that is the slow part.
    "${install[@]}" || { "${apt[@]}" update && "${install[@]}"; } ||
        fail "apt-get could not install ${missing[*]}"
    if [ "${#services[@]}" -gt 0 ]; then
        # Tests start their own. A machine that is only to build needs none that runs for ever.
        have systemctl && "${as_root[@]}" systemctl --quiet disable "${services[@]}" >/dev/null 2>&1 || true
        [ -z "$policy" ] || "${as_root[@]}" rm -f "$policy"
    fi
}

# Debian starts a service when it is installed, unless this file says no. One that is there already is its owner's business.
policy=
without_starting() {
    [ ! -e /usr/sbin/policy-rc.d ] || return 0
    policy=/usr/sbin/policy-rc.d
    trap '[ -z "$policy" ] || '"$*"' rm -f "$policy"' EXIT
    printf '#!/bin/sh\nexit 101\n' | "$@" tee "$policy" >/dev/null
    "$@" chmod +x "$policy"
}

# Programs of others for tests, from the Go modules' registry, beside everything else that we keep in the cache.
versitygw=github.com/versity/versitygw/cmd/versitygw@v1.8.0              # an S3 server
promtool=github.com/prometheus/prometheus/cmd/promtool@v0.316.0          # Prometheus itself, over the alerts
glua=github.com/yuin/gopher-lua/cmd/glua@v1.1.1                          # the Lua of Argo CD, over its health check
install_go_programs() {
    local tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools module name
    for module in "$versitygw" "$promtool" "$glua"; do
        name=${module##*/} name=${name%@*}
        [ ! -x "$tools/$name" ] || continue
        say "building $name, which takes some minutes"
        # The tag is promtool's: without the clouds in which a Prometheus looks for what to ask.
        GOFLAGS='-buildvcs=false -gcflags=all=-dwarf=false' GOGC=off GOMEMLIMIT=3GiB GOBIN=$tools \
            go install -trimpath -tags remove_all_sd -ldflags '-s -w' "$module" || fail "go could not install $module"
    done
}

# Installs buf, which checks protobuf compatibility, from its publisher's npm package.
buf=@bufbuild/buf@1.76.0
install_buf() {
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools/buf
    [ "$("$prefix/node_modules/.bin/buf" --version 2>/dev/null)" != "${buf##*@}" ] || return 0
    say "installing $buf"
    npm install --prefix "$prefix" --no-audit --no-fund --silent "$buf" || fail "npm could not install $buf"
}

# Installs the field definitions of the Elastic Common Schema, which the tests of output formats read.
ecs=@elastic/ecs@9.4.0
install_ecs() {
    local prefix=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools/ecs
    ! grep -qsF "\"version\": \"${ecs##*@}\"" "$prefix/node_modules/@elastic/ecs/package.json" || return 0
    say "installing $ecs"
    npm install --prefix "$prefix" --ignore-scripts --no-audit --no-fund --silent "$ecs" || fail "npm could not install $ecs"
}

# Installs the web UI's build tools, linters and Playwright. The copy of the lock file marks them as complete.
install_ui_tools() {
    local lock=web/ui/package-lock.json marker=web/ui/node_modules/.installed found
    ! cmp -s "$lock" "$marker" || return 0
    found=$(node --version)
    at_least "${found#v}" 20.19 ||
        fail "Node.js 20.19 or newer is needed by the checks of the web UI, this is ${found#v}: see https://nodejs.org/en/download"
    say "installing the web UI's npm packages"
    npm ci --prefix web/ui --prefer-offline --ignore-scripts --no-audit --no-fund --silent || fail "npm could not install $lock"
    cp "$lock" "$marker"
}

# Installs Python packages in a virtual environment. The copy of the requirements marks it as complete.
install_python_tools() { # NAME REQUIREMENTS DESCRIPTION
    local venv=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools/$1 requirements=$2
    ! { cmp -s "$requirements" "$venv/requirements.txt" && [ -x "$venv/bin/python" ]; } || return 0
    local found
    found=$(python3 -c 'import platform; print(platform.python_version())')
    at_least "$found" 3.11 || fail "Python 3.11 or newer is needed by the checks, this is $found"
    say "installing $3"
    python3 -m venv --clear "$venv" &&
        "$venv/bin/pip" install --quiet --disable-pip-version-check --no-deps --requirement "$requirements" ||
        fail "pip could not install $requirements"
    cp "$requirements" "$venv/requirements.txt"
}

# Spark uses the Java in JAVA_HOME if that is set. Debian 12's default is Java 17.
check_java() {
    local found
    found=$("${JAVA_HOME:+$JAVA_HOME/bin/}java" -version 2>&1 | sed -n 's/.* version "\([0-9.]*\).*/\1/p') || true
    at_least "${found:-0}" 17 ||
        fail "Java 17 or newer is needed by tests, this is ${found:-unknown}: install openjdk-17-jdk-headless and set JAVA_HOME"
}

# Any Go from 1.21 on fetches the newer one that a module asks for, if it is let: Debian's is not by itself. Debian 12 has an older one.
check_go() {
    have go || PATH=$PATH:/usr/local/go/bin
    export GOTOOLCHAIN=${GOTOOLCHAIN:-auto}
    local how="see https://go.dev/doc/install; unpacked to /usr/local/go, or anywhere on PATH before another, it is found"
    have go || fail "Go 1.21 or newer is needed by tests, for an S3 server, a Kubernetes cluster and Go clients: $how"
    local found
    found=$(go env GOVERSION)
    at_least "${found#go}" 1.21 || fail "Go 1.21 or newer is needed by tests, this is ${found#go}: $how"
}

# A Kubernetes cluster for tests, from the same registry.
build_cluster() {
    ! e2e/cluster/build.sh --check || return 0
    say "building the programs of a Kubernetes cluster, which takes ten minutes the first time"
    e2e/cluster/build.sh >/dev/null || fail "the programs of a Kubernetes cluster could not be built"
}

# Whether version $1 is at least version $2.
at_least() { [ "$(printf '%s\n%s\n' "$2" "$1" | sort -V | head -n 1)" = "$2" ]; }

check_rust() {
    local needed install
    needed=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    install="rustup toolchain install stable --component clippy,rustfmt && rustup default stable"
    have rustup || install="install rustup (https://rustup.rs, or your distribution's package), then run: $install"
    have cargo && have rustc || fail "Rust $needed or newer is needed: $install"
    local found
    found=$(rustc --version | cut -d ' ' -f 2)
    at_least "${found%%-*}" "$needed" || fail "Rust $needed or newer is needed, this is $found: $install"
    cargo fmt --version >/dev/null 2>&1 && cargo clippy --version >/dev/null 2>&1 ||
        fail "rustfmt and clippy are needed: rustup component add rustfmt clippy"
}

case ${1:-everything} in
    build | package | test | check | everything) for=${1:-everything} ;;
    *) fail "usage: tools/setup.sh [build|package|test|check]" ;;
esac
find_missing
if [ "${#missing[@]}" -gt 0 ]; then
    have apt-get || fail "missing (named as on Debian; please install them your system's way): ${missing[*]}"
    install_missing
    find_missing
    [ "${#missing[@]}" -eq 0 ] || fail "still missing after installing: ${missing[*]}"
fi
check_rust
[ "$(uname -s)" != Linux ] || tools/rocksdb.sh || fail "RocksDB could not be built"
if [ "$for" = check ] || [ "$for" = everything ]; then
    install_buf
    install_ui_tools
    install_python_tools python examples/spark/tests/requirements.txt "PySpark and the Python linters, which take about 600 MB"
fi
if [ "$for" = everything ]; then
    install_python_tools schemathesis web/tests/schemathesis/requirements.txt schemathesis
    install_python_tools validators crates/formats/tests/validators/requirements.txt "the validators of output formats"
    install_python_tools moto dragnet/tests/moto/requirements.txt "moto, a mock of S3 and SQS"
    install_ecs
    check_java
    check_go
    install_go_programs
    build_cluster
fi
say "everything needed is here"
