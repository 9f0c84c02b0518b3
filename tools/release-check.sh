#!/usr/bin/env bash
# Checks that every program of a local image starts, and that both engines find a match in the sandbox.
#
#   release-check.sh IMAGE
set -euo pipefail
[[ $# == 1 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
image=$1
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Runs a command of the image with the restrictions of a pod, and without a network.
run() {
    docker run --rm --pull never --read-only --network none --cap-drop ALL --security-opt no-new-privileges \
        --volume "$work:/data:ro" "$image" "$@"
}

echo 'rule needle { strings: $ = "needle" condition: all of them }' >"$work/rules.yar"
echo 'a needle' >"$work/sample"
chmod -R a+rX "$work" # the image runs as another user

for program in dragnet orchestrator scan-worker kv-server operator statsd-filter git; do
    run "/$program" --version
done
for engine in libyara yara-x; do
    output=$(run /dragnet scan --json --no-cache --engine "$engine" --rules /data/rules.yar /data/sample)
    jq --exit-status --slurp 'last.receipt.matched == 1' <<<"$output" >/dev/null ||
        { echo "release-check: $engine found no match: $output" >&2; exit 1; }
done
