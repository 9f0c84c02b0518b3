#!/usr/bin/env bash
# Records what a release writes: its log, a backup, its receipts, its audit log, the digest of its state,
# and one stored object of each kind.
# Every later release has to open them; see `orchestrator/src/testing/compat.rs`.
#
#   record.sh COMMIT ORCHESTRATOR PROGRAMS   ORCHESTRATOR: the release's program; `cargo xtask upgrade COMMIT` builds one, and says where it is.
#                                            PROGRAMS: a folder with `dragnet` and `scan-worker`, of any release
set -euo pipefail
[[ $# == 3 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
commit=$1 orchestrator=$(realpath "$2") programs=$(realpath "$3")
dir=$(mktemp -d)
export DRAGNET_CLUSTER=127.0.0.1:7699 DRAGNET_TENANT=default
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
dragnet() { "$programs/dragnet" "$@"; }
# What a release does not know yet it does not write.
may() { dragnet "$@" || echo "this release has no: dragnet $*" >&2; }
rules() { mkdir -p "$dir/$1" && echo "rule $1 { strings: \$a = \"$2\" condition: \$a }" >"$dir/$1/$1.yar" && dragnet rules push "$dir/$1"; }
caught_up() { dragnet hunt watch --until-caught-up --timeout 120s >/dev/null; }

mkdir "$dir/files"
for number in 1 2 3 4 5 6 7; do echo "file $number has a needle" >"$dir/files/$number.txt"; done
echo "this one has none" >"$dir/files/0.txt"
mkdir "$dir/keyring" && openssl rand -base64 32 >"$dir/keyring/current.key"
"$orchestrator" --dir "$dir/one" --listen "$DRAGNET_CLUSTER" --storage "file://$dir/objects" --bootstrap \
    --keyring "$dir/keyring" 2>"$dir/orchestrator.log" &
member=$!
"$programs/scan-worker" --orchestrators "$DRAGNET_CLUSTER" --scanners 1 --name recorder --range-files 16 2>"$dir/worker.log" &
for _ in {1..300}; do dragnet status >/dev/null 2>&1 && break; sleep 0.1; done

dragnet corpus add files "$dir/files"
rules words needle
rules ended file
caught_up
rules words "file 3"
caught_up
may hunt again words
caught_up
# A rule with too many matches fails on one file, which another rule matches. A pattern leaves out a second file.
mkdir "$dir/odd" "$dir/failing"
{ head -c 1200000 /dev/zero | tr '\0' x; echo needle; } >"$dir/odd/letters"
echo needle | tee "$dir/odd/vanishes" >"$dir/odd/left.out"
# shellcheck disable=SC2016 # $a is YARA's
echo 'rule letters { strings: $a = "xxxx" condition: #a > 1100000 }
rule needle { strings: $a = "needle" condition: $a }' >"$dir/failing/failing.yar"
other() { DRAGNET_TENANT=other "$@"; }
other may corpus add odd "$dir/odd" --exclude '*.out'
other dragnet rules push "$dir/failing"
other caught_up
rm "$dir/odd/vanishes"
for _ in {1..300}; do [[ $(other dragnet findings --json 2>/dev/null) == *vanishes* ]] || break; sleep 0.1; done
other may hunt again failing --exceptions
other caught_up
# A corpus with key ranges, a content index, an archive and merged segments, and a tenant with every kind of record.
large() { DRAGNET_TENANT=large "$@"; }
has() { for _ in {1..900}; do [[ $(large dragnet corpus show large --json) == *"$1"* ]] && return; sleep 0.1; done; return 1; }
mkdir "$dir/large"
for number in {10..40}; do echo "file $number" >"$dir/large/$number.txt"; done
echo needle | gzip >"$dir/large/needle.gz"
large dragnet alerts add hook --url http://127.0.0.1:7698/hook --paused >/dev/null
large dragnet feeds add followed --url http://127.0.0.1:7698/rules.yar --no-wait
large dragnet token create reader --role viewer >/dev/null
large dragnet corpus add large "$dir/large" --index --list-every 200ms
large rules words needle
large caught_up
large dragnet triage set in_progress "$(large dragnet findings --json | jq -rs '.[0].rules[0].id')" --note 'a note'
echo needle >"$dir/large/later.txt"
has '"files":33'
has '"segments":1,'
large dragnet corpus set large --list-every 1h
dragnet corpus add removed "$dir/failing"
caught_up
may corpus remove removed
# Refused, and recorded as such: a corpus keeps its folder.
dragnet corpus add files "$dir/odd" 2>/dev/null || true
may cluster share other --weight 200
dragnet rules retire ended
for _ in 1 2; do may cluster forget --after 1ms; done
dragnet cluster backup --to "file://$dir/backups"
to=$here/$commit
mkdir -p "$to"
rm -rf "${to:?}"/*
{ dragnet receipt --json; other dragnet receipt --json; large dragnet receipt --json; } >"$to/receipts.ndjson"
may audit --json >"$to/audit.ndjson"
dragnet status --json | sed -n 's/.*"applied_index":\([0-9]*\).*"state_digest":"\([0-9a-f]*\)".*/\1 \2/p' >"$to/digest.txt"
kill "$member"
wait "$member" || { cat "$dir/orchestrator.log" >&2; exit 1; }
cp "$dir"/one/raft-log/*.wal "$dir"/backups/*.backup "$to"
for kind in manifests hashes ctimes catalogs index findings/large; do
    largest=$(cd "$dir/objects" && find "$kind" -type f -printf '%s %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2)
    install -D -m 644 "$dir/objects/$largest" "$to/objects/$largest"
done
ls -l "$to"
