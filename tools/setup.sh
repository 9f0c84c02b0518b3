#!/usr/bin/env bash
# Makes sure that this machine can build, test and measure Dragnet. Safe to repeat; takes a moment when nothing is missing.
#
#   tools/setup.sh build    what building, and so the demo, needs
#   tools/setup.sh package  that, and what packages are made with
#   tools/setup.sh arm64    build dependencies, and the cross toolchain and QEMU of `make arm64`
#   tools/setup.sh test     build dependencies, and the peers that `make test` compares with
#   tools/setup.sh check    build dependencies, and the linters and the oldest Kubernetes API server of `make check`
#   tools/setup.sh docs     only MkDocs, for `make docs`; `check` includes it
#   tools/setup.sh servers  build dependencies, and the storage servers, Keycloak and ClamAV's clients of `make servers`
#   tools/setup.sh          what `test` and `check` install, and what system tests and benches need: peers, foreign
#                           clients, two S3 servers, Prometheus' own check of alerts, Spark, a Kubernetes cluster
#
# On Debian and its derivatives, missing packages are installed with sudo, which may ask for a password in a terminal. If
# that is not possible, the command to run is printed. Rust is never installed from here: that is the user's toolchain.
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
    if [ "$for" = docs ]; then
        have python3 && have_venv || missing+=(python3-venv)
        return 0
    fi
    have gcc || missing+=(gcc libc6-dev)
    have g++ || missing+=(g++)
    have make || missing+=(make)
    have pkg-config || missing+=(pkg-config)
    have_openssl_headers || missing+=(libssl-dev)
    have_archive magic || missing+=(libmagic-dev)
    have_archive z || missing+=(zlib1g-dev)
    have_archive bz2 || missing+=(libbz2-dev)
    have_archive lzma || missing+=(liblzma-dev)
    have_archive jansson || missing+=(libjansson-dev)
    have git || missing+=(git)
    have_libclang || missing+=(libclang-dev)
    [ "$for" != build ] || return 0
    if [ "$for" = arm64 ]; then
        have aarch64-linux-gnu-g++ || missing+=(g++-aarch64-linux-gnu)
        have qemu-aarch64 || missing+=(qemu-user)
        local package
        for package in {libssl-dev,libmagic-dev,zlib1g-dev,libbz2-dev,liblzma-dev,libjansson-dev}:arm64; do
            dpkg --status "$package" >/dev/null 2>&1 || missing+=("$package")
        done
        return 0
    fi
    ! have dpkg || have dpkg-shlibdeps || missing+=(dpkg-dev)
    [ "$for" != package ] || return 0
    if [ "$for" = servers ]; then
        have curl || missing+=(curl)
        have zip || missing+=(zip)
        have python3 && have_venv || missing+=(python3-venv)
        have node || missing+=(nodejs)
        have npm || missing+=(npm)
        have java && have javac || missing+=(default-jdk-headless)
        have mvn || missing+=(maven)
        return 0
    fi
    if [ "$for" != test ]; then
        have shellcheck || missing+=(shellcheck)
        have node || missing+=(nodejs)
        have npm || missing+=(npm)
        have python3 && have_venv || missing+=(python3-venv)
        have ip && have ss || missing+=(iproute2) # API servers and the cluster's nodes
    fi
    have openssl || missing+=(openssl)
    [ "$for" != check ] || return 0
    have yara || missing+=(yara) # the peers in benches and in tests that compare answers
    have chrt || missing+=(util-linux)
    have redis-server || missing+=(redis-server)
    have redis-cli && have redis-benchmark || missing+=(redis-tools)
    have ldb || missing+=(rocksdb-tools)
    have curl || missing+=(curl)
    have jq || missing+=(jq)
    have clamdscan || missing+=(clamdscan)
    have tinyproxy || missing+=(tinyproxy-bin) # the program without its service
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
    have brotli || missing+=(brotli)
    have lz4 || missing+=(lz4)
    have makensis || missing+=(nsis)
    have mcopy || missing+=(mtools)
    have mksquashfs || missing+=(squashfs-tools)
    have ntfscp || [ -x /usr/sbin/ntfscp ] || missing+=(ntfs-3g)
    have qemu-img || missing+=(qemu-utils)
    have qpdf || missing+=(qpdf)
    have python3 || missing+=(python3)
    [ "$for" != test ] || return 0
    # Clients that the key-value server must get along with; the tests install them by their lock files. Spark also needs Java.
    have java && have javac || missing+=(default-jdk-headless)
    have mvn || missing+=(maven)
    have promtool || missing+=(prometheus) # tests the alerts
    /usr/bin/python3 -c 'import pyclamd' 2>/dev/null || missing+=(python3-pyclamd) # clients of `dragnet clamd`
    have rspamd || missing+=(rspamd)
    have skopeo || missing+=(skopeo) # copies the container image that a test scans
    have chromium || missing+=(chromium) # for the tests of the web UI
    # Nodes of the cluster that tests run on: containers, their networks, keys. The rest is from conda-forge.
    have containerd || missing+=(containerd)
    have runc || missing+=(runc)
    [ -x /usr/lib/cni/bridge ] || missing+=(containernetworking-plugins)
    have iptables || missing+=(iptables)
    [ -d /proc/sys/net/bridge ] || have modprobe || missing+=(kmod)
}

ask_for_sudo() {
    [ -t 0 ] || return 1
    say "sudo is needed to install ${missing[*]}"
    sudo -v
}

install_missing() {
    local as_root=()
    if [ "$(id -u)" -ne 0 ]; then
        if ! { have sudo && { sudo -n true 2>/dev/null || ask_for_sudo; }; }; then
            # One list serves both of the README's commands.
            [ "$for" != build ] || for=test find_missing
            fail "please run: sudo apt-get update && sudo apt-get install -y --no-install-recommends ${missing[*]}"
        fi
        as_root=(sudo)
    fi
    local apt=("${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get -q -o Dpkg::Use-Pty=0)
    local install=("${apt[@]}" install -y --no-install-recommends "${missing[@]}")
    say "installing ${missing[*]}"
    local service services=()
    for service in redis-server containerd prometheus rspamd; do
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

tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools

# Installs packages from conda-forge in an environment of their own, and links their programs into `tools`.
install_conda() { # [--no-links] NAME PACKAGE=VERSION...
    local links=true
    [ "$1" != --no-links ] || { links=false && shift; }
    local prefix=$tools/conda/$1
    shift
    [ "$(cat "$prefix/installed" 2>/dev/null)" != "$*" ] || return 0
    have micromamba || fail "micromamba is needed to install $*: see https://mamba.readthedocs.io/en/latest/installation/micromamba-installation.html"
    say "installing $*"
    rm -rf "$prefix"
    micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$@" || return 1
    ! $links || ln -sf "$prefix"/bin/* "$tools/"
    echo "$*" >"$prefix/installed"
}

# Installs the test runner. conda-forge's build of the same version saves compiling it.
install_nextest() {
    local version=0.9.132 build
    [[ $("$tools/cargo-nextest" --version 2>/dev/null) != "cargo-nextest $version"* ]] || return 0
    mkdir -p "$tools"
    rm -rf "$tools/conda/nextest"
    if have micromamba && install_conda nextest "cargo-nextest=$version"; then return 0; fi
    say "building cargo-nextest $version, which takes a few minutes"
    build=$tools/nextest/build
    CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0 cargo install --quiet --locked --debug --force \
        --no-default-features --target-dir "$build" --root "$tools/nextest" \
        "cargo-nextest@$version" || fail "cargo could not install cargo-nextest $version: see above"
    rm -rf "$build"
    ln -sf "$tools/nextest/bin/cargo-nextest" "$tools/"
}

# Builds the test programs that neither Debian nor conda-forge has.
install_go_programs() {
    local modules=(
        github.com/versity/versitygw/cmd/versitygw@v1.8.0  # an S3 server
        github.com/yuin/gopher-lua/cmd/glua@v1.1.1         # the Lua interpreter of Argo CD's health checks
        github.com/yannh/kubeconform/cmd/kubeconform@v0.8.0
    )
    local module wanted
    wanted="${modules[*]} $(cat e2e/cluster/programs/*/*.go | sha256sum)"
    [ "$(cat "$tools/go-installed" 2>/dev/null)" != "$wanted" ] || return 0
    say "building Go programs, which takes a few minutes"
    local -x CGO_ENABLED=0 GOBIN=$tools GOFLAGS='-buildvcs=false -trimpath -gcflags=all=-dwarf=false' GOGC=400
    for module in "${modules[@]}"; do go install -ldflags '-s -w' "$module" || fail "go could not install $module"; done
    go -C e2e/cluster/programs install -ldflags '-s -w' ./... || fail "go could not build e2e/cluster/programs"
    echo "$wanted" >"$tools/go-installed"
}

# Installs buf, which checks protobuf compatibility, from its publisher's npm package.
buf=@bufbuild/buf@1.76.0
install_buf() {
    local prefix=$tools/buf
    [ "$("$prefix/node_modules/.bin/buf" --version 2>/dev/null)" != "${buf##*@}" ] || return 0
    say "installing $buf"
    npm install --prefix "$prefix" --no-audit --no-fund --silent "$buf" || fail "npm could not install $buf"
}

# Installs the field definitions of the Elastic Common Schema, which the tests of output formats read.
ecs=@elastic/ecs@9.4.0
install_ecs() {
    local prefix=$tools/ecs
    ! grep -qsF "\"version\": \"${ecs##*@}\"" "$prefix/node_modules/@elastic/ecs/package.json" || return 0
    say "installing $ecs"
    npm install --prefix "$prefix" --ignore-scripts --no-audit --no-fund --silent "$ecs" || fail "npm could not install $ecs"
}

# Installs the web UI's build tools, linters and Playwright. The copy of the lock file marks them as complete.
install_ui_tools() {
    local lock=web/ui/package-lock.json marker=web/ui/node_modules/.installed found
    ! cmp -s "$lock" "$marker" || return 0
    found=$(node --version)
    at_least "${found#v}" 26 ||
        fail "Node.js 26 or newer is needed by the checks of the web UI, this is ${found#v}: see https://nodejs.org/en/download"
    say "installing the web UI's npm packages"
    npm ci --prefix web/ui --prefer-offline --ignore-scripts --no-audit --no-fund --silent || fail "npm could not install $lock"
    cp "$lock" "$marker"
}

# Installs Python packages in a virtual environment. The copy of the requirements marks it as complete.
install_python_tools() { # NAME REQUIREMENTS DESCRIPTION
    local venv=$tools/$1 requirements=$2
    ! { cmp -s "$requirements" "$venv/requirements.txt" && [ -x "$venv/bin/python" ]; } || return 0
    local found needed
    needed=$(cat .python-version)
    found=$(python3 -c 'import platform; print(platform.python_version())')
    at_least "$found" "$needed" ||
        fail "Python $needed or newer is needed by the checks, this is $found: see https://www.python.org/downloads"
    say "installing $3"
    python3 -m venv --clear "$venv" &&
        "$venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --no-deps --requirement "$requirements" ||
        fail "pip could not install $requirements"
    cp "$requirements" "$venv/requirements.txt"
}

# Installs a server or client in its own directory. The marker holds the version, and is written last.
install_server() { # NAME VERSION
    local prefix=$tools/$1
    [ "$(cat "$prefix/installed" 2>/dev/null)" != "$2" ] || return 0
    say "installing $1 $2"
    rm -rf "$prefix"
    mkdir -p "$prefix"
    (
        cd "$prefix"
        "unpack_$1" "$2"
    )
    echo "$2" >"$prefix/installed"
}

unpack_azurite() {
    npm install --prefix . --ignore-scripts --no-audit --no-fund --silent "azurite@$1" || fail "npm could not install Azurite"
}

unpack_keycloak() {
    mvn --quiet --batch-mode dependency:copy "-Dartifact=org.keycloak:keycloak-quarkus-dist:$1:tar.gz" "-DoutputDirectory=$PWD" ||
        fail "Maven could not download Keycloak"
    tar --extract --strip-components 1 --file "keycloak-quarkus-dist-$1.tar.gz"
    rm "keycloak-quarkus-dist-$1.tar.gz"
}

# Unpacks Debian packages and the libraries that this machine lacks. Installing them would add services and users.
unpack_packages() { # PACKAGE...
    local libraries package
    mapfile -t libraries < <(apt-get --simulate --no-install-recommends install "$@" | awk '/^Inst lib/ { print $2 }')
    apt-get -qq -o APT::Sandbox::User="$(id -un)" download "$@" "${libraries[@]}" ||
        fail "apt-get could not download $*; run: sudo apt-get update"
    for package in ./*.deb; do dpkg --extract "$package" .; done
    rm ./*.deb
}

package_versions() { LC_ALL=C apt-cache policy "$@" | awk '/Candidate:/ { print $2 }' | paste -s -d ' '; }

unpack_ceph() { unpack_packages radosgw ceph-mon ceph-osd ceph-base ceph-common; }

clamav_packages=(clamav-daemon clamdscan clamav-milter miltertest exim4-daemon-heavy libnss-wrapper c-icap libc-icap-mod-virus-scan)
unpack_clamav() {
    unpack_packages "${clamav_packages[@]}"
    chmod u-s usr/sbin/exim4 # the tests need no privileges, and a setuid program ignores LD_LIBRARY_PATH
}

unpack_clamav_node() {
    npm install --prefix . --ignore-scripts --no-audit --no-fund --silent "clamscan@$1" || fail "npm could not install clamscan"
}

unpack_clamav_python() {
    python3 -m venv . && bin/pip install --quiet --disable-pip-version-check --no-deps "clamav-client==$1" ||
        fail "pip could not install clamav-client"
}

unpack_clamav_java() {
    cat >pom.xml <<END
<project>
  <modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>clamd</artifactId><version>1</version>
  <dependencies>
    <dependency><groupId>xyz.capybara</groupId><artifactId>clamav-client</artifactId><version>$1</version></dependency>
  </dependencies>
</project>
END
    mvn --quiet --batch-mode dependency:copy-dependencies "-DoutputDirectory=$PWD" || fail "Maven could not download clamav-client"
}

# Spark uses the Java in JAVA_HOME if that is set.
check_java() {
    local found
    found=$("${JAVA_HOME:+$JAVA_HOME/bin/}java" -version 2>&1 | sed -n 's/.* version "\([0-9.]*\).*/\1/p') || true
    at_least "${found:-0}" 25 ||
        fail "Java 25 or newer is needed by tests, this is ${found:-unknown}: install a JDK, such as https://adoptium.net, and set JAVA_HOME"
}

# GOTOOLCHAIN=auto lets Go fetch a newer toolchain if a module asks for one. Debian's Go disables that by default.
check_go() {
    have go || PATH=$PATH:/usr/local/go/bin
    export GOTOOLCHAIN=${GOTOOLCHAIN:-auto}
    local how="see https://go.dev/doc/install; unpacked to /usr/local/go, or anywhere on PATH before another, it is found"
    have go || fail "Go 1.27 or newer is needed by tests, for an S3 server, a volume provisioner and Go clients: $how"
    local found
    found=$(go env GOVERSION)
    at_least "${found#go}" 1.27 || fail "Go 1.27 or newer is needed by tests, this is ${found#go}: $how"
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
    build | package | arm64 | test | check | docs | servers | everything) for=${1:-everything} ;;
    *) fail "usage: tools/setup.sh [build|package|arm64|test|check|docs|servers]" ;;
esac
# These include downloads and the temporary files of tests.
case $for in
    build | package) build_gib=6 ;;
    *) build_gib=12 ;;
esac
[ "$(uname -s)" != Linux ] || [ "$for" = docs ] || tools/resources.sh check "$build_gib"
if [ "$for" = arm64 ]; then
    have dpkg || fail "the cross toolchain comes from Debian's packages, so this needs Debian or a derivative"
    [ "$(dpkg --print-architecture)" != arm64 ] || fail "this machine is arm64; run make build"
    [[ $(dpkg --print-foreign-architectures) == *arm64* ]] || fail "please run: sudo dpkg --add-architecture arm64"
    [ -d "$(rustc --print target-libdir --target aarch64-unknown-linux-gnu)" ] ||
        fail "please run: rustup target add aarch64-unknown-linux-gnu"
fi
find_missing
if [ "${#missing[@]}" -gt 0 ]; then
    have apt-get || fail "missing (named as on Debian; please install them your system's way): ${missing[*]}"
    install_missing
    find_missing
    [ "${#missing[@]}" -eq 0 ] || fail "still missing after installing: ${missing[*]}"
fi
install_mkdocs() { install_python_tools mkdocs tools/site/requirements.txt MkDocs; }
if [ "$for" = docs ]; then
    install_mkdocs
    exit 0
fi
check_rust
[ "$(uname -s)" != Linux ] || [ "$for" = arm64 ] || tools/rocksdb.sh || fail "RocksDB could not be built"
minio=(minio minio-server=2025.01.20.14.49.07)
case $for in test | servers | everything) install_nextest ;; esac
# The package managers run side by side, because each uses one core and often waits for the network.
install_with_conda() {
    install_conda check cargo-deny=0.19.0 actionlint=1.7.12
    local oldest
    oldest=$(sed -n 's/^kubeVersion: ">=\([0-9]*\.[0-9]*\).*/\1/p' charts/dragnet/Chart.yaml)
    [ -n "$oldest" ] || fail "charts/dragnet/Chart.yaml has no minimum kubeVersion"
    install_conda --no-links oldest-kubernetes "kubernetes-server=$oldest" "kubernetes-client=$oldest" etcd=3.4.16
    [ "$for" = everything ] || return 0
    install_conda cluster kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0 etcd=3.4.16 coredns=1.8.4
    install_conda ingress traefik=3.7.1
    install_conda "${minio[@]}"
}
install_with_npm() {
    install_buf
    install_ui_tools
    [ "$for" != everything ] || install_ecs
}
install_with_pip() {
    install_mkdocs
    install_python_tools python examples/spark/tests/requirements.txt "PySpark and the Python linters, which take about 600 MB"
    [ "$for" = everything ] || return 0
    install_python_tools schemathesis web/tests/schemathesis/requirements.txt schemathesis
    install_python_tools validators crates/formats/tests/validators/requirements.txt "the validators of output formats"
    install_python_tools moto dragnet/tests/moto/requirements.txt "moto, a mock of S3 and SQS"
    install_python_tools openapi-client dragnet/tests/openapi-client/requirements.txt openapi-python-client
}
install_servers() {
    install_conda "${minio[@]}"
    install_conda mc minio-client=2025.08.13.08.35.41
    install_conda seaweedfs seaweedfs=4.18
    install_conda garage garage=2.2.0
    install_server azurite 3.37.0
    install_server ceph "$(package_versions radosgw)"
    install_server keycloak 26.7.3
    install_server clamav "$(package_versions "${clamav_packages[@]}")"
    install_server clamav_node 2.4.0
    install_server clamav_python 0.7.2
    install_server clamav_java 2.1.2
}
installers=()
if [ "$for" = servers ]; then
    have apt-get || fail "Ceph and ClamAV come from Debian's packages, so this needs Debian or a derivative"
    check_java
    check_go
    mkdir -p "$tools"
    installers+=(install_servers install_go_programs)
fi
if [ "$for" = check ] || [ "$for" = everything ]; then
    mkdir -p "$tools"
    installers+=(install_with_conda install_with_npm install_with_pip)
fi
if [ "$for" = everything ]; then
    check_java
    check_go
    installers+=(install_go_programs)
    [ "$(command -v promtool)" = "$tools/promtool" ] || ln -sf "$(command -v promtool)" "$tools/promtool"
fi
pids=() installed=true
for installer in "${installers[@]}"; do
    "$installer" &
    pids+=($!)
done
for pid in "${pids[@]}"; do wait "$pid" || installed=false; done
$installed || fail "some tools could not be installed: see above"
# CI compares this copy with the script to estimate whether a step must install tools first.
[ "$for" != everything ] || cp tools/setup.sh "$tools/setup.sh"
say "everything needed is here"
