#!/usr/bin/env bash
# Runs the README's `make demo` and `make test` as a new user who has only rustup, make and sudo.
#
# Run it as root in a container of Debian or Ubuntu that is removed afterwards: it installs packages and adds the user.
#
#   new-user.sh CHECKOUT    works in a copy of CHECKOUT, in the user's home directory
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
user=newcomer

fail() { printf 'new-user: %s\n' "$*" >&2; exit 1; }

# A login shell inherits no variables, such as CI. Without a terminal, the demo stops when it has checked its hunt.
as_user() { runuser --login "$user" --command "set -o pipefail; $1" </dev/null; }

((EUID == 0)) || fail "needs root, in a container"
[[ -f $1/Makefile ]] || fail "$1 is not a checkout"
! command -v cc >/dev/null || fail "this system has a compiler, so it is not a new one; run this in a container"

# rustup needs curl and the certificates. `make` must install everything else.
apt-get update --quiet
DEBIAN_FRONTEND=noninteractive apt-get install --quiet --yes --no-install-recommends ca-certificates curl make sudo
useradd --create-home --shell /bin/bash "$user"
echo "$user ALL=(ALL) NOPASSWD: ALL" >"/etc/sudoers.d/$user"
chmod 0440 "/etc/sudoers.d/$user"
cp --recursive "$1/." "/home/$user/dragnet"
chown --recursive "$user:" "/home/$user/dragnet"

as_user "curl --proto '=https' --fail --silent --show-error --retry 3 https://sh.rustup.rs | sh -s -- -y"
as_user 'cd dragnet && make demo'
as_user 'cd dragnet && make test'
