#!/usr/bin/env bash
# Runs a third-party server on 127.0.0.1 until this script is interrupted.
#
#   start.sh azurite|ceph|clamd|garage|keycloak|minio|seaweedfs|versitygw DIR PORT
#
# The server keeps its data in the empty directory DIR, and uses up to 8 ports from PORT. The script then writes the
# variables that clients need to DIR/env, and prints "server is ready". A storage server has one empty bucket, whose URL
# is BUCKET_URL. The exit code is 77 if the server is not installed.
set -euo pipefail

name=$1 dir=$(realpath "$2") port=$3
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools
host=127.0.0.1
# Garage accepts only keys of this form.
access_key=GK000000000000000000000001
secret_key=$(printf '%064d' 2)

pids=()
stop() {
    # The data is disposable, and some servers take many seconds to shut down.
    [ "${#pids[@]}" -eq 0 ] || kill -KILL "${pids[@]}" 2>/dev/null || true
    wait 2>/dev/null
    [ "$name" != seaweedfs ] || for used in $(seq "$port" $((port + 7))); do rm -f /tmp/seaweedfs-*-"$used".sock; done
}
trap stop EXIT
trap 'exit 0' INT TERM

require() { # PATH_IN_TOOLS MAKE_TARGET
    [ ! -e "$tools/$1" ] || return 0
    echo "$name is not installed: run \`make $2\`"
    exit 77
}

spawn() {
    "$@" &
    pids+=($!)
}

# Repeats a command until it succeeds. Fails if a server exits first, or after 5 minutes.
retry() {
    local pid deadline=$((SECONDS + 300))
    until "$@" >attempt.log 2>&1; do
        for pid in "${pids[@]}"; do kill -0 "$pid" 2>/dev/null || deadline=0; done
        if [ "$SECONDS" -ge "$deadline" ]; then
            echo "$name failed to start; the last output of $* was:"
            cat attempt.log
            exit 1
        fi
        sleep 0.2
    done
}

# Sets variables for this script and for clients.
publish() { # NAME=VALUE...
    export "${@?}"
    printf '%s\n' "$@" >>"$dir/env"
}

create_s3_bucket() {
    publish BUCKET_URL=s3://samples "AWS_ENDPOINT=http://$host:$port" AWS_ALLOW_HTTP=true AWS_REGION=us-east-1 \
        "AWS_ACCESS_KEY_ID=$access_key" "AWS_SECRET_ACCESS_KEY=$secret_key"
    retry "$here/bucket.py" create
}

write_and_delete_object() {
    "$here/bucket.py" write <(echo '{"first": "content"}') && "$here/bucket.py" write <(echo '{"first": null}')
}

start_versitygw() {
    require versitygw setup
    mkdir data
    spawn "$tools/versitygw" --port "$host:$port" --keep-alive --quiet --access "$access_key" --secret "$secret_key" \
        posix "$dir/data"
    create_s3_bucket
}

start_minio() {
    require minio setup
    spawn env "MINIO_ROOT_USER=$access_key" "MINIO_ROOT_PASSWORD=$secret_key" MINIO_BROWSER=off MINIO_UPDATE=off \
        "$tools/minio" server --quiet --address "$host:$port" --certs-dir certs data
    create_s3_bucket
}

start_seaweedfs() {
    require weed servers
    mkdir data
    cat >s3.json <<END
{"identities": [{
  "name": "test",
  "credentials": [{"accessKey": "$access_key", "secretKey": "$secret_key"}],
  "actions": ["Admin", "Read", "Write", "List", "Tagging"]
}]}
END
    spawn env WEED_MASTER_VOLUME_GROWTH_COPY_1=1 "$tools/weed" server -dir data -ip "$host" -ip.bind "$host" \
        -master.telemetry=false -master.volumeSizeLimitMB 256 -master.port $((port + 1)) -master.port.grpc $((port + 2)) \
        -volume.max 50 -volume.port $((port + 3)) -volume.port.grpc $((port + 4)) \
        -filer -filer.port $((port + 5)) -filer.port.grpc $((port + 6)) \
        -s3 -s3.port "$port" -s3.port.grpc $((port + 7)) -s3.port.iceberg 0 -s3.config s3.json
    create_s3_bucket
    # The first write creates the volume. The next one blocks for the master's first 15 seconds, and concurrent ones fail.
    retry write_and_delete_object
    retry write_and_delete_object
}

start_garage() {
    require garage servers
    cat >garage.toml <<END
metadata_dir = "$dir/metadata"
data_dir = "$dir/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "$host:$((port + 1))"
rpc_public_addr = "$host:$((port + 1))"
rpc_secret = "$secret_key"

[s3_api]
s3_region = "us-east-1"
api_bind_addr = "$host:$port"
END
    local garage=(env RUST_LOG=warn "$tools/garage" -c garage.toml) node
    spawn "${garage[@]}" server
    retry "${garage[@]}" status
    node=$("${garage[@]}" node id --quiet)
    "${garage[@]}" layout assign -z zone -c 1G "${node%@*}"
    "${garage[@]}" layout apply --version 1
    "${garage[@]}" key import --yes "$access_key" "$secret_key" -n test
    "${garage[@]}" key allow --create-bucket test
    create_s3_bucket
}

start_ceph() {
    require ceph/installed servers
    local root=$tools/ceph monitor="[v2:$host:$((port + 1))]" fsid triplet
    triplet=$(uname -m)-linux-gnu
    local lib=$root/usr/lib/$triplet
    fsid=$(cat /proc/sys/kernel/random/uuid)
    # The OSD finds its own ports on loopback, from 6800.
    mkdir mon osd rgw run
    cat >ceph.conf <<END
[global]
fsid = $fsid
run dir = $dir/run
crash dir = $dir/run
log file = $dir/\$name.log
mon cluster log file = $dir/cluster.log
mon data = $dir/mon
osd data = $dir/osd
rgw data = $dir/rgw
keyring = $dir/keyring
plugin dir = $lib/ceph
erasure code dir = $lib/ceph/erasure-code
osd class dir = $lib/rados-classes
mon host = $monitor
mon data avail crit = 0
public addr = $host
cluster addr = $host
ms bind msgr1 = false
# The gateway never starts without this.
ms mon client mode = crc
auth cluster required = none
auth service required = none
auth client required = none
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 4
osd pool default pgp num = 4
osd pool default pg autoscale mode = off
osd crush chooseleaf type = 0
# The gateway waits for the monitor once for each pool that it creates.
paxos propose interval = 0.05
rgw frontends = beast endpoint=$host:$port
END
    local ceph=(env "CEPH_CONF=$dir/ceph.conf" "LD_LIBRARY_PATH=$lib:$lib/ceph:$root/usr/lib:$root/lib/$triplet")
    ceph+=("PATH=$root/usr/bin:$PATH")
    "${ceph[@]}" monmaptool --create --fsid "$fsid" --addv a "$monitor" monmap
    "${ceph[@]}" ceph-mon --mkfs -i a --monmap monmap
    spawn "${ceph[@]}" ceph-mon -f -i a
    "${ceph[@]}" ceph-osd -i 0 --mkfs --no-mon-config
    spawn "${ceph[@]}" ceph-osd -f -i 0
    spawn "${ceph[@]}" radosgw -f -n client.rgw
    retry curl --silent --noproxy '*' --max-time 5 "http://$host:$port"
    "${ceph[@]}" radosgw-admin user create --uid test --display-name test --access-key "$access_key" \
        --secret "$secret_key" >/dev/null
    create_s3_bucket
}

start_azurite() {
    require azurite/installed servers
    local key=ZHVtbXlrZXk=
    spawn env "AZURITE_ACCOUNTS=acct:$key" "$tools/azurite/node_modules/.bin/azurite-blob" --silent \
        --blobHost "$host" --blobPort "$port" --inMemoryPersistence --disableTelemetry --skipApiVersionCheck
    publish BUCKET_URL=az://samples@acct.blob.core.windows.net "AZURE_STORAGE_ENDPOINT=http://$host:$port/acct" \
        AZURE_ALLOW_HTTP=true "AZURE_STORAGE_ACCOUNT_KEY=$key"
    # Azurite stores a name with a control character, but then fails every listing with status 500.
    publish NO_CONTROL_CHARACTERS=true
    retry "$here/bucket.py" create
}

start_keycloak() {
    require keycloak/installed servers
    local issuer=http://$host:$port/realms/security
    # Keycloak imports realms only from its own directory.
    install -D -m 644 "$here/keycloak-realm.json" "$tools/keycloak/data/import/security-realm.json"
    spawn "$tools/keycloak/bin/kc.sh" start-dev --http-host "$host" --http-port "$port" --hostname "http://$host:$port" \
        --cache local --db-url 'jdbc:h2:mem:kc;NON_KEYWORDS=VALUE;DB_CLOSE_DELAY=-1' --import-realm
    echo dummy-secret >client-secret
    # The example of docs/reference/identity-providers.md.
    cat >oidc.yaml <<END
issuer: $issuer
client_id: dragnet
client_secret_file: client-secret
grants:
  - {group: soc, role: analyst, tenant: red}
  - {email: ada@example.com, role: curator, tenant: red}
  - {group: platform, role: admin, tenant: "*"}
END
    publish "DRAGNET_WEB_OIDC_CONFIG=$dir/oidc.yaml"
    retry curl --silent --fail --noproxy '*' --max-time 5 "$issuer/.well-known/openid-configuration"
}

# ClamAV's daemon, with one YARA rule and no signatures.
start_clamd() {
    local part root=$tools/clamav triplet
    for part in clamav clamav_{node,python,java}; do require "$part/installed" servers; done
    triplet=$(uname -m)-linux-gnu
    local clamav=(env "LD_LIBRARY_PATH=$root/usr/lib/$triplet:$root/lib/$triplet")
    install -D -m 644 "$here/clamav/needle.yar" rules/needle.yar
    chmod a+x . # Exim may connect as another user
    cat >clamd.conf <<END
LocalSocket $dir/socket
TCPAddr $host
TCPSocket $port
Foreground yes
DatabaseDirectory $dir/rules
TemporaryDirectory $dir
StreamMaxLength 1M
AlertEncrypted yes
END
    echo "LocalSocket $dir/socket" >client.conf
    spawn "${clamav[@]}" "$root/usr/sbin/clamd" --config-file clamd.conf
    publish "CLAMD_SOCKET=$dir/socket" "CLAMD_PORT=$port"
    retry "${clamav[@]}" "$root/usr/bin/clamdscan" --config-file client.conf client.conf
}

cd "$dir"
publish "NO_PROXY=$host" "no_proxy=$host"
"start_$name"
echo "server is ready"
wait -n
