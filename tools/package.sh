#!/usr/bin/env bash
# Installs Dragnet, or makes packages of it. All that runs on a machine is in one program, `dragnet`; what only Kubernetes needs is in the
# image, see Containerfile.
#
#   package.sh install PROGRAM PREFIX   the program with its other names, manual pages, completions, units for systemd and licences.
#                                       With DESTDIR below that folder, as packagers need it
#   package.sh uninstall PREFIX         removes those files, also below DESTDIR. Data and settings are kept
#   package.sh check PREFIX             whether it can be installed there, before somebody builds it for that
#   package.sh dist PROGRAM FOLDER      the same as FOLDER/dragnet-VERSION-MACHINE.tar.gz, and on Debian and its kin also as .deb.
#                                       The symbols go to FOLDER/dragnet-VERSION-MACHINE.debug.gz instead
set -euo pipefail
umask 022 # everybody reads what is installed, however private the files of whoever builds it are
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$here/..
links=(kubectl-dragnet kv-server orchestrator scan-worker)

fail() { printf 'package: %s\n' "$*" >&2; exit 1; }

check_absolute() { [[ $1 == /* ]] || fail "PREFIX has to begin with /, such as /usr/local"; }

check() { # PREFIX
    local folder=${DESTDIR:-}$1/bin
    check_absolute "$1"
    until [[ -e $folder ]]; do folder=$(dirname "$folder"); done
    [[ -w $folder ]] || fail "you may not write to $folder. Either choose a PREFIX of your own, such as $HOME/.local, or run \`make dist\`\
 and have root install the package that it names"
}

# Function names are a quarter of the program. Backtraces, debuggers and profilers find them in .debug/dragnet.debug,
# in the program's directory.
split_symbols() {
    objcopy --only-keep-debug "$program" "$work/dragnet.debug"
    objcopy --strip-all --add-gnu-debuglink="$work/dragnet.debug" "$program" "$work/dragnet"
}

# install_to ROOT PREFIX [ZSH]: below ROOT, for programs that will find themselves below PREFIX
install_to() {
    local to=$1$2 name
    mkdir -p "$to/bin" "$to/share/man/man1" "$to/lib/systemd/system" "$to/share/doc/dragnet"
    install -m 0755 "$work/dragnet" "$to/bin/dragnet.new"
    mv "$to/bin/dragnet.new" "$to/bin/dragnet" # one that runs stays as it is
    for name in "${links[@]}"; do ln -sfn dragnet "$to/bin/$name"; done

    # The pages are compressed elsewhere, because other programs may have pages with similar names.
    mkdir -p "$work/manual"
    "$program" manual "$work/manual" >/dev/null
    gzip -9nf "$work"/manual/*.1
    install -m 0644 -t "$to/share/man/man1" "$work"/manual/*.1.gz
    mkdir -p "$to/share/bash-completion/completions" "$to/share/fish/vendor_completions.d" "$to/share/zsh/${3:-site-functions}"
    "$program" completions bash >"$to/share/bash-completion/completions/dragnet"
    "$program" completions fish >"$to/share/fish/vendor_completions.d/dragnet.fish"
    "$program" completions zsh >"$to/share/zsh/${3:-site-functions}/_dragnet"

    for name in dragnet dragnet-worker dragnet-setup@; do
        sed "s|@BIN@|$2/bin|; s|@LIB@|$2/lib|" "$here/package/$name.service" >"$to/lib/systemd/system/$name.service"
    done
    install -D -m 0755 -t "$to/lib/dragnet" "$here/package/setup-service"
    install -D -m 0644 -t "$to/lib/sysusers.d" "$here"/package/{dragnet,dragnet-worker}.conf
    install -m 0644 "$work"/papers/* "$to/share/doc/dragnet/"
}

# Prints the files that this or an earlier release has installed in a directory, each followed by a null byte.
installed_files() { # DIRECTORY
    local path
    # Other programs may use these names too.
    for path in "${links[@]/#/"$1/bin/"}"; do
        if [[ $(readlink "$path") == dragnet ]]; then printf '%s\0' "$path"; fi
    done
    for path in "$1"/share/man/man1/{dragnet,kv-server,orchestrator,scan-worker}*.1.gz; do
        if [[ -f $path ]] && grep -q '^\.TH .*Dragnet' <(gzip -dc "$path"); then printf '%s\0' "$path"; fi
    done
    for path in "$1"/bin/{dragnet,dragnet.new,.debug/dragnet.debug} \
        "$1"/share/{bash-completion/completions/dragnet,fish/vendor_completions.d/dragnet.fish,zsh/site-functions/_dragnet} \
        "$1"/lib/systemd/system/{dragnet,dragnet-worker,dragnet-setup@}.service \
        "$1"/lib/{dragnet/setup-service,sysusers.d/{dragnet,dragnet-worker}.conf} \
        "$1"/share/doc/dragnet/{LICENSE,NOTICE,licences-of-others.txt.gz,sbom.cdx.json}; do
        if [[ -f $path ]]; then printf '%s\0' "$path"; fi
    done
}

uninstall() { # PREFIX
    local from=${DESTDIR:-}${1%/} installed path unit has_units=false
    check_absolute "$1"
    mapfile -d '' installed < <(installed_files "$from")
    if [[ ${#installed[@]} == 0 ]]; then
        echo "nothing is installed in ${from:-/}; if Dragnet is elsewhere, set the PREFIX that it was installed with"
        return
    fi
    for path in "${installed[@]}"; do
        [[ -w ${path%/*} ]] || fail "you may not write to ${path%/*}, so nothing was removed; run this as root, with PREFIX=$1"
    done
    # A service may belong to another installation, which must keep running.
    for unit in dragnet.service dragnet-worker.service; do
        if [[ -d /run/systemd/system && $(systemctl show --property=FragmentPath --value "$unit") -ef $from/lib/systemd/system/$unit ]]; then
            systemctl disable --now "$unit"
            has_units=true
        fi
    done
    rm -- "${installed[@]}"
    for path in "$from"/{bin/.debug,lib/dragnet,share/doc/dragnet}; do
        [[ ! -d $path ]] || rmdir --ignore-fail-on-non-empty "$path"
    done
    if $has_units; then systemctl daemon-reload; fi
    echo "removed Dragnet from ${from:-/}; data in ~/.local/share/dragnet and /var/lib/dragnet is kept"
}

# Under which terms it may be used, and what is in it.
write_papers() {
    local linked listed
    install -d "$work/papers"
    "$here/components.sh" dragnet >"$work/components"
    linked=$("$program" yara -v)
    listed=$(awk -F '|' '$2 == "libyara" { print $3 }' "$work/components")
    [[ $linked == "$listed" ]] ||
        fail "the program links libyara $linked, but its SBOM would name $listed; see docs/operations/system-libyara.md"
    cp "$root/LICENSE" "$work/papers/"
    "$here/notice.sh" <"$work/components" >"$work/papers/NOTICE"
    "$here/licences.sh" <"$work/components" | gzip -9n >"$work/papers/licences-of-others.txt.gz"
    "$here/sbom.sh" <"$work/components" >"$work/papers/sbom.cdx.json"
}

# Packages that hold the libraries, each as new as the program needs it: not as new as here, which older machines would refuse.
dependencies() {
    install -d "$work/dependencies/debian"
    echo 'Source: dragnet' >"$work/dependencies/debian/control"
    # A compiler from another source may have put its own libgcc_s ahead of the distribution's.
    local system
    system=/usr/lib/$(dpkg-architecture --query DEB_HOST_MULTIARCH)
    (cd "$work/dependencies" && dpkg-shlibdeps "-l$system" -O "$program" 2>warnings) | sed -n 's/^shlibs:Depends=//p' ||
        fail "which packages the program needs is not known: $(cat "$work/dependencies/warnings")"
}

debian() { # FOLDER
    local files=$work/deb architecture depends
    architecture=$(dpkg --print-architecture)
    depends=$(dependencies)
    install_to "$files" /usr vendor-completions
    ln -s NOTICE "$files/usr/share/doc/dragnet/copyright"
    install -d "$files/DEBIAN"
    cat >"$files/DEBIAN/control" <<CONTROL
Package: dragnet
Version: $version
Architecture: $architecture
Section: utils
Priority: optional
Maintainer: The Dragnet contributors <contributors@dragnet.invalid>
Installed-Size: $(du -sk --exclude DEBIAN "$files" | cut -f1)
Depends: $depends
Recommends: ca-certificates, git (>= 1:2.37)
Description: Keeps every stored file under examination with YARA rules
 New rules are run over all files that are stored already, new files are scanned
 under all rules, and a receipt says what became of each single file.
 .
 Nothing is started when this package is installed: see dragnet(1).
CONTROL
    install -m 0755 "$here"/package/{postinst,prerm} "$files/DEBIAN/"
    dpkg-deb --root-owner-group -Zzstd --build "$files" "$1/dragnet_${version}_$architecture.deb" >/dev/null
    echo "$1/dragnet_${version}_$architecture.deb"
}

archive() { # FOLDER
    local name
    name=dragnet-$version-$(uname -m)-linux
    install_to "$work/$name" "/usr/local"
    mv "$work/$name/usr/local"/* "$work/$name/"
    rm -r "${work:?}/$name/usr"
    tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -czf "$1/$name.tar.gz" "$name"
    echo "$1/$name.tar.gz"
    gzip -n <"$work/dragnet.debug" >"$1/$name.debug.gz"
    echo "$1/$name.debug.gz"
}

if [[ $# == 2 && ($1 == check || $1 == uninstall) ]]; then
    "$1" "$2"
    exit
fi
[[ $# == 3 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
[[ $1 != install ]] || check "$3"
program=$(realpath "$2")
[[ -x $program ]] || fail "there is no program $2"
version=$(sed -n '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
write_papers
split_symbols
case $1 in
    install)
        install_to "${DESTDIR:-}" "${3%/}"
        install -D -m 0644 -t "${DESTDIR:-}$3/bin/.debug" "$work/dragnet.debug"
        echo "installed to ${DESTDIR:-}${3%/}/bin"
        case :$PATH: in
            *":${3%/}/bin:"*) ;;
            *) [[ -n ${DESTDIR:-} ]] || echo "that is not on your PATH yet: export PATH=\"${3%/}/bin:\$PATH\"" ;;
        esac
        ;;
    dist)
        mkdir -p "$3"
        archive "$3"
        if command -v dpkg-shlibdeps >/dev/null; then debian "$3"; else echo "package: no dpkg-dev here, so no .deb" >&2; fi
        ;;
    *) fail "what is to be done? \`install\` or \`dist\`" ;;
esac
