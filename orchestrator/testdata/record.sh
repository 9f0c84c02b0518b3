#!/usr/bin/env bash
# Records what a release writes: its log, a backup, its receipts, its audit log, the digest of its state, and stored
# objects of each kind. Every later release has to open them; see `orchestrator/src/testing/compat.rs` and
# `scan-worker/tests/it/released.rs`.
#
#   record.sh COMMIT    builds the release unless it is cached; it must be 0.7 or later
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
programs=$("$here/../../tools/build-release.sh" "$1" orchestrator dragnet)
to=$here/$1
# The log contains this path, so it does not depend on TMPDIR.
dir=$(mktemp -d /tmp/fixture.XXXX)
free_port() { python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])'; }
http_port=$(free_port)
DRAGNET_CLUSTER=127.0.0.1:$(free_port)
export DRAGNET_CLUSTER DRAGNET_TENANT=default XDG_CACHE_HOME=$dir/cache no_proxy=127.0.0.1
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$dir"' EXIT
dragnet() { "$programs/dragnet" "$@"; }
eventually() { for _ in {1..600}; do "$@" && return; sleep 0.2; done; echo "timed out: $*" >&2; return 1; }
rules() { mkdir -p "$dir/$1" && echo "rule $1 { strings: \$a = \"$2\" condition: \$a }" >"$dir/$1/$1.yar" && dragnet rules push "$dir/$1"; }
caught_up() { dragnet hunt watch --until-caught-up --timeout 120s >/dev/null; }

mkdir "$dir/files"
for number in 1 2 3 4 5 6 7; do echo "file $number has a needle" >"$dir/files/$number.txt"; done
echo "this one has none" >"$dir/files/0.txt"
mkdir "$dir/keyring" && openssl rand -base64 32 >"$dir/keyring/current.key"
# No corpus uses these profiles. The worker starts only if the file is valid.
mkdir "$dir/credentials"
(cd "$dir/credentials" && echo example | tee AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY >AZURE_CLIENT_SECRET)
cat >"$dir/profiles.yaml" <<'EOF'
profiles:
  - prefix: s3://lab/in
    tenants: [large, other]
    endpoint: http://storage.invalid
    allow_http: true
    credentials_dir: credentials
  - prefix: s3://partner
    tenants: [large]
    region: eu-west-1
    endpoint: https://storage.invalid
    credentials_dir: credentials
    role_arn: arn:aws:iam::123456789012:role/reader
    external_id: example
    sts_endpoint: https://sts.invalid
    sqs_endpoint: https://sqs.invalid
  - prefix: gs://lab
    tenants: [large]
    endpoint: https://storage.invalid
    ca_file: ca.pem
    worker_identity: true
  - prefix: az://lab@example.blob.core.windows.net
    tenants: [large]
    endpoint: https://storage.invalid
    credentials_dir: credentials
    azure_client_id: client
    azure_tenant_id: tenant
EOF
mkdir "$dir/served"
python3 -m http.server --bind 127.0.0.1 --directory "$dir/served" "$http_port" &>/dev/null &
"$programs/orchestrator" --dir "$dir/one" --listen "$DRAGNET_CLUSTER" --storage "file://$dir/objects" --bootstrap \
    --keyring "$dir/keyring" 2>"$dir/orchestrator.log" &
member=$!
"$programs/dragnet" scan-worker --orchestrators "$DRAGNET_CLUSTER" --scanners 1 --name recorder --range-files 16 \
    --storage-profiles "$dir/profiles.yaml" 2>"$dir/worker.log" &
eventually dragnet status &>/dev/null

dragnet corpus add files "$dir/files"
rules words needle
rules ended file
caught_up
rules words "file 3"
caught_up
dragnet hunt again words
caught_up
# A rule with too many matches fails on one file, which another rule matches. A pattern leaves out a second file.
mkdir "$dir/odd" "$dir/failing"
{ head -c 1200000 /dev/zero | tr '\0' x; echo needle; } >"$dir/odd/letters"
echo needle | tee "$dir/odd/vanishes" >"$dir/odd/left.out"
# shellcheck disable=SC2016 # $a is YARA's
echo 'rule letters { strings: $a = "xxxx" condition: #a > 1100000 }
rule needle { strings: $a = "needle" condition: $a }' >"$dir/failing/failing.yar"
other() { DRAGNET_TENANT=other "$@"; }
other dragnet corpus add odd "$dir/odd" --exclude '*.out'
other dragnet rules push "$dir/failing"
other caught_up
rm "$dir/odd/vanishes"
for _ in {1..300}; do [[ $(other dragnet findings --json 2>/dev/null) == *vanishes* ]] || break; sleep 0.1; done
other dragnet hunt again failing --exceptions
other caught_up
# A corpus with key ranges, a content index, an archive and merged segments, and a tenant with every kind of record.
large() { DRAGNET_TENANT=large "$@"; }
has() { [[ $(large dragnet corpus show large --json) == *"$1"* ]]; }
mkdir "$dir/large"
for number in {10..40}; do echo "file $number" >"$dir/large/$number.txt"; done
echo needle | gzip >"$dir/large/needle.gz"
KEY=example large dragnet alerts add hook --url "http://127.0.0.1:$http_port/hook" --header-env X-Key=KEY --paused >/dev/null
large dragnet token create reader --role viewer >/dev/null
large dragnet token create sender --role ingest >/dev/null
large dragnet corpus add large "$dir/large" --index --all-hashes --list-every 2s
large rules words needle
large caught_up
finding=$(large dragnet findings --json | jq -rs '.[0].rules[0].id')
large dragnet triage set in_progress "$finding" --note 'a note'
large dragnet triage assign ada "$finding"
echo needle >"$dir/large/later.txt"
eventually has '"files":33'
eventually has '"segments":1,'
large dragnet corpus set large --list-every 1h
# A rule moves to another file, and its findings keep their IDs.
mv "$dir/words/words.yar" "$dir/words/moved.yar"
large dragnet rules push "$dir/words"
large caught_up
large dragnet suppression add --sha256 "$(sha256sum <"$dir/large/later.txt" | cut -d ' ' -f 1)" --reason 'by hash'
large dragnet suppression add --ruleset words --rule 'word*' --path '*.gz' --reason 'by rule' --expires 90d
large dragnet rules disable words noisy --reason 'too many findings'
large dragnet rules severity words moved:words low --reason 'common'
large caught_up
largest() { find "$1" -type f -printf '%s %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2; }
catalog=$(cd "$dir/objects" && largest catalogs)
# A YARA-X ruleset, a list of hashes, and a feed whose update is held because it removes most rules.
other dragnet rules push "$dir/ended" --engine yara-x
sha256sum <"$dir/odd/letters" | cut -d ' ' -f 1 >"$dir/listed.txt"
other dragnet rules push "$dir/listed.txt"
printf 'rule %s { condition: false }\n' a b c >"$dir/served/rules.yar"
KEY=example other dragnet feeds add followed --url "http://127.0.0.1:$http_port/rules.yar" --token-header X-Key --token-env KEY \
    --hold-losses --hash-lists
echo 'rule a { condition: false }' >"$dir/served/rules.yar"
touch -d '1 minute' "$dir/served/rules.yar" # the server compares whole seconds
other dragnet feeds poll followed || true
other caught_up
# A corpus with hosts, a hash index, queued verdicts and triage events, reports, and a rule that its read budget holds.
gated() { DRAGNET_TENANT=gated "$@"; }
shows() { gated dragnet "${@:2}" --json 2>/dev/null | jq -es "any($1)" >/dev/null; }
verdict() { [[ $(gated dragnet verdict hosts "$1" --json 2>/dev/null) == *"\"verdict\":\"$2\""* ]]; }
pack() { tar --format ustar --owner 0 --group 0 --numeric-owner --mtime @1700000000 -C "$dir/members" "$@"; }
mkdir -p "$dir/hosts/web" "$dir/members"
echo 'a member' >"$dir/members/dated" && pack -cf "$dir/hosts/web/09.tar" dated
echo 'file 10' >"$dir/hosts/web/10.txt"
gated dragnet alerts add hook --url "http://127.0.0.1:$http_port/hook" --verdicts --triage --paused >/dev/null
gated rules gate "file 10"
gated dragnet corpus add hosts "$dir/hosts" --host-pattern '{host}/' --gating-ruleset gate --no-compaction --list-every 200ms
eventually shows '.segments == 1' corpus show hosts
for number in {11..41}; do # a hash index needs 32 segments
    echo "file $number" >"$dir/staged" && mv "$dir/staged" "$dir/hosts/web/$number.txt"
    eventually shows ".segments == $number - 9" corpus show hosts
done
gated dragnet corpus set hosts --list-every 1h
gated caught_up
eventually verdict web/10.txt matched
eventually verdict web/41.txt clean
gated dragnet triage set in_progress "$(gated dragnet findings --json | jq -r '.rules[0].id')"
for number in 11 12; do
    sha256sum <"$dir/hosts/web/$number.txt" | cut -d ' ' -f 1 >"$dir/report.txt"
    gated dragnet report add "$dir/report.txt" --title "report $number" || true # the exit code is the answer
done
gated dragnet report activate "$(gated dragnet report list --json | jq -r 'select(.title == "report 12").name')"
gated rules costly "file 13"
gated caught_up
gated dragnet corpus set hosts --read-budget 0
gated rules costly "file 14"
eventually shows '.held_rules.files == 33' receipt costly
gated dragnet rules approve costly
gated caught_up
gated rules costly "file 15"
gated caught_up || true # it fails once only held rules remain
eventually shows '.hash_index.segments == 32 and .hash_index.caught_up' corpus show hosts
# Findings that continue and reopen, a version that needs no scan, and files that were released.
tracked() { DRAGNET_TENANT=tracked "$@"; }
prints() { dragnet "${@:2}" --json 2>/dev/null | jq -es "$1" >/dev/null; }
put() { echo "$2" >"$dir/staged" && mv "$dir/staged" "$dir/$1"; }
id_of() { tracked dragnet findings --path "$1" --json | jq -r '.rules[0].id'; }
mkdir "$dir/uploads"
for name in changed returned; do put "uploads/$name" "needle of $name"; done
for name in released withdrawn; do seq 1000 | sed "s/^/$name /" | gzip | head -c 100 >"$dir/uploads/$name.gz" || true; done
tracked dragnet alerts add hook --url "http://127.0.0.1:$http_port/hook" --triage --paused >/dev/null
tracked rules life needle
tracked dragnet corpus add uploads "$dir/uploads" --gating-ruleset life --no-compaction --list-every 200ms
tracked caught_up
changed=$(id_of changed) returned=$(id_of returned)
tracked dragnet triage set in_progress "$changed" --note 'follows the file'
tracked dragnet triage set resolved "$returned"
put uploads/changed 'another needle'
rm "$dir/uploads/returned"
eventually tracked prints "map(.rules[].id) | length == 1 and . != [\"$changed\"]" findings
put uploads/returned 'needle of returned'
eventually tracked prints 'length == 2' findings --open
tracked dragnet corpus set uploads --list-every 1h
tracked dragnet triage set resolved "$returned"
tracked dragnet triage assign ada "$returned"
echo '// a comment' >>"$dir/life/life.yar"
tracked dragnet rules push "$dir/life"
tracked caught_up
for name in released withdrawn; do
    sha256=$(sha256sum <"$dir/uploads/$name.gz" | cut -d ' ' -f 1)
    eventually tracked dragnet corpus release uploads "$name.gz" --sha256 "$sha256" --reason 'known sender'
done
tracked dragnet corpus release uploads --withdraw --sha256 "$sha256"
# Containers of several hosts: one has two members of the same name, one is cut off, and one is deleted unopened. A file
# is too large. A report's record has all of them.
triaged() { DRAGNET_TENANT=triaged "$@"; }
mkdir -p "$dir/collections/ws4"
for number in 1 2; do
    echo "needle at moth$number.example.com" >"$dir/members/loader.exe"
    pack -rf "$dir/collections/ws1.tar" loader.exe
done
seq 1000 >"$dir/members/numbers" && pack -cf "$dir/whole.tar" dated numbers
head -c 3000 "$dir/whole.tar" | tee "$dir/collections/ws2.tar" >"$dir/collections/ws3.tar"
seq 1000 >"$dir/collections/ws4/memory.raw"
triaged dragnet corpus add collections "$dir/collections" --max-file-size 2KiB --max-container-size 1MiB \
    --host-pattern '{host}.tar' --host-pattern '{host}/' --no-compaction --list-every 200ms
triaged rules twins needle
triaged caught_up
{ echo loader.exe && sha256sum <"$dir/members/loader.exe" | cut -d ' ' -f 1 && echo 'moth2[.]example.com'; } >"$dir/report.txt"
triaged dragnet report add "$dir/report.txt" --title loader || true
rm "$dir/collections/ws3.tar"
eventually triaged prints '.[0].gone_files == 1' corpus show collections
triaged dragnet corpus set collections --list-every 1h
triaged dragnet report show "$(triaged dragnet report list --json | jq -r .name)" || true
newest() { find "$1" -type f -printf '%T@ %p\n' | sort -n | tail -n 1 | cut -d ' ' -f 2; }
has_deleted_file() { tail -c +2 "$(newest "$dir/objects/reports/triaged")" | zstd -d | grep -a deleted_at >/dev/null; }
eventually has_deleted_file
# The access ledger has removed and restored users, a revoked token and a revoked location.
dragnet user remove --force ada bo
dragnet user restore bo
dragnet token revoke "$(dragnet token create revoked --role viewer)"
dragnet approval add "$dir/served"
dragnet approval revoke "$dir/served"
eventually grep -qrs '"location"' "$dir/objects/access"
dragnet corpus add removed "$dir/failing"
caught_up
dragnet corpus remove removed
# Refused, and recorded as such: a corpus keeps its folder.
dragnet corpus add files "$dir/odd" 2>/dev/null || true
dragnet cluster share other --weight 200
dragnet rules retire ended
for _ in 1 2; do dragnet cluster forget --after 1ms; done
# A query, and one that was deployed without alerts. One version's loss is acknowledged, and another's is not. The corpus
# has a packed program, an encrypted file and a large one. This follows `cluster forget`, which deletes old versions.
tuned() { DRAGNET_TENANT=tuned "$@"; }
mkdir "$dir/samples"
for word in moth wasp; do echo "a $word with a needle" >"$dir/samples/$word.txt"; done
seq 100000 >"$dir/samples/numbers.log"
head -c 262144 /dev/zero | openssl enc -aes-128-ctr -K 00000000000000000000000000000000 -iv 00000000000000000000000000000000 \
    >"$dir/samples/encrypted.bin"
# The headers of an ELF file that UPX has packed, as in crates/testkit/src/upx.rs.
python3 - >"$dir/samples/packed" <<'EOF'
import sys
header = bytes([13, 22, 2, 8]) + b"U" * 23
start = (b"\x7fELF\2\1\1".ljust(56, b"\0") + b"\3").ljust(236, b"\0") + b"UPX!"
sys.stdout.buffer.write(start.ljust(400, b"\0") + b"UPX!" + header + bytes([sum(header) % 251, 244, 0, 0, 0]))
EOF
tuned dragnet alerts add hook --url "http://127.0.0.1:$http_port/hook" --triage --paused >/dev/null
tuned dragnet corpus add samples "$dir/samples" --max-file-size 512KiB --scan-large-files --no-compaction
tuned rules narrowed needle
tuned caught_up
has_lost() { tuned prints "[.[0].versions[].effects.lost] | add == $1" rules show narrowed; }
tuned rules narrowed moth
eventually has_lost 1
tuned rules narrowed absent
eventually has_lost 2
tuned dragnet rules acknowledge narrowed 2
for word in moth wasp; do
    echo "rule $word { strings: \$a = \"$word\" condition: \$a }" >"$dir/$word.yar"
    tuned dragnet rules query "$dir/$word.yar" --conventions thor || true # the exit code is the answer
done
tuned dragnet rules query deploy moth --existing quiet
tuned dragnet rules default-severity narrowed high
tuned caught_up
# A merge drops the deleted file, and must not come between the backup and the receipts.
is_dropped() { [[ $(other dragnet receipt failing --json) == *'"stored_files":1,'* ]]; }
eventually is_dropped
dragnet cluster backup --to "file://$dir/backups"
mkdir -p "$to"
rm -rf "${to:?}"/*
for tenant in default other large gated tracked triaged tuned; do DRAGNET_TENANT=$tenant dragnet receipt --json; done >"$to/receipts.ndjson"
large dragnet findings --json | jq -r '.rules[].id' | LC_ALL=C sort >"$to/finding-ids.txt"
dragnet audit --json >"$to/audit.ndjson"
dragnet status --json | sed -n 's/.*"applied_index":\([0-9]*\).*"state_digest":"\([0-9a-f]*\)".*/\1 \2/p' >"$to/digest.txt"
kill "$member"
wait "$member" || { cat "$dir/orchestrator.log" >&2; exit 1; }
cp "$dir"/one/raft-log/*.wal "$dir"/backups/*.backup "$to"
cp -R "$dir/profiles.yaml" "$dir/credentials" "$to"
cd "$dir/objects"
keep() { install -D -m 644 "$1" "$to/objects/$1"; }
merged=$(basename "$(largest identities/large)")
find manifests hashes ctimes index identities -name "$merged" | while read -r key; do keep "$key"; done
find markers access revocations "$(dirname "$(largest hash-index)")" -type f | while read -r key; do keep "$key"; done
find "$(newest reports/triaged)" identities/{triaged,tuned} findings/triaged/twins clusters -type f | while read -r key; do keep "$key"; done
keep "$catalog"
keep "$(largest findings/large/words/v2)"
ls -l "$to"
