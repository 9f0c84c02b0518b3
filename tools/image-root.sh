#!/usr/bin/env bash
# Lays out the files of Dragnet's image: all programs, what they need of this machine (shared libraries and their loader, certificates
# of public authorities), git for rule feeds, licences and the bill of materials. No shell, no package manager.
#
#   image-root.sh PROGRAMS ROOT    from the folder that cargo built into, to a folder that is to be the image's root
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
ours=(dragnet orchestrator scan-worker kv-server operator statsd-filter)

fail() { printf 'image-root: %s\n' "$*" >&2; exit 1; }

[[ $# == 2 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
programs=$1 root=$2
[[ ! -e $root ]] || fail "$root exists already"

# put FILE PATH MODE: into the image, under that path. A link would lead nowhere, so what it leads to is taken.
put() { install -D -m "$3" "$(readlink -f "$1")" "$root$2"; }

# `dragnet` is most of the others by name. That of an older commit, which upgrades are tested from, is itself alone.
is_in_dragnet() { [[ $1 != dragnet ]] && "$programs/dragnet" "$1" --version >/dev/null 2>&1; }

install -d "$root"
for name in "${ours[@]}"; do
    if is_in_dragnet "$name"; then
        ln -s dragnet "$root/$name"
        continue
    fi
    [[ -x $programs/$name ]] || fail "$programs/$name is missing: cargo build --workspace --bins"
    # Functions keep their names, for traces back; lines of sources are hundreds of megabytes.
    strip --strip-debug -o "$root/$name" "$programs/$name"
    chmod 0755 "$root/$name"
done
# Rule feeds run git, with its helper for HTTP and HTTPS. The image's PATH is /.
command -v git >/dev/null || fail "git is missing: install it"
git_core=$(git --exec-path)
git_programs=("$git_core/git" "$git_core/git-remote-http")
for program in "${git_programs[@]}"; do put "$program" "$program" 0755; done
ln -s git-remote-http "$root$git_core/git-remote-https"
ln -s "${git_core#/}/git" "$root/git"
# Libraries that a program is linked against, and the loader that starts it.
mapfile -t libraries < <(ldd "${ours[@]/#/$root/}" "${git_programs[@]}" | grep -o '/[^ ]*\.so[^ ]*' | grep -v ':$' | sort -u)
for library in "${libraries[@]}"; do
    # The image has no ld.so.cache, so its loader searches only the default directories.
    case $library in
        /lib* | /usr/lib*) put "$library" "$library" 0755 ;;
        *) put "$library" "/usr/lib/${library##*/}" 0755 ;;
    esac
done
put /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt 0644
install -d "$root/etc" "$root/usr/share/doc/dragnet" "$root/data"
install -d -m 1777 "$root/tmp"
printf 'root:x:0:0::/:/none\nnonroot:x:65532:65532::/:/none\n' >"$root/etc/passwd"
printf 'root:x:0:\nnonroot:x:65532:\n' >"$root/etc/group"
printf 'hosts: files dns\n' >"$root/etc/nsswitch.conf"
# The certificates are written by a program of their package, and belong to none.
components=$("$here/components.sh" dragnet,operator,statsd-filter "${libraries[@]}" "$git_core/git" /usr/sbin/update-ca-certificates)
"$here/sbom.sh" <<<"$components" >"$root/usr/share/doc/dragnet/sbom.cdx.json"
"$here/licences.sh" <<<"$components" | gzip -9n >"$root/usr/share/doc/dragnet/licences-of-others.txt.gz"
put "$here/../LICENSE" /usr/share/doc/dragnet/LICENSE 0644
"$here/notice.sh" <<<"$components" >"$root/usr/share/doc/dragnet/NOTICE"
