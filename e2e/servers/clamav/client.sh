#!/usr/bin/env bash
# Runs one of ClamAV's clients. SOCKET is the absolute path of a Unix socket, or a port on 127.0.0.1.
#
#   client.sh clamdscan SOCKET ARGUMENT...
#   client.sh exim|icap|java|milter|node|python SOCKET FILE...
#
# The second form prints a line for each file and each of the client's ways to scan it: "clean", "found NAME" or "error".
# Exim and c-icap name copies below TMPDIR, which the server must be allowed to read. c-icap listens on ICAP_PORT.
set -euo pipefail

client=$1 socket=$2
shift 2
here=$(dirname "$(realpath "${BASH_SOURCE[0]}")")
tools=${XDG_CACHE_HOME:-$HOME/.cache}/dragnet/tools
host=127.0.0.1 root=$tools/clamav triplet=$(uname -m)-linux-gnu
lib=$root/usr/lib/$triplet
export LD_LIBRARY_PATH=$lib:$root/lib/$triplet:$root/usr/lib PATH=$root/usr/sbin:$root/usr/bin:$PATH
mail_headers=('From: a@client.invalid' 'MIME-Version: 1.0' 'Content-Type: application/octet-stream;name=attachment.zip'
    'Content-Transfer-Encoding: base64')

dir=$(mktemp -d) pid='' signal=TERM
stop() {
    [ -z "$pid" ] || kill "-$signal" "$pid" || true
    wait 2>/dev/null
    find "$dir" -name '*.log' -exec cat {} + >&2
    rm -rf "$dir"
}
trap stop EXIT
trap 'exit 143' INT TERM

by_socket() { # TEXT_FOR_UNIX TEXT_FOR_TCP
    if [[ $socket = /* ]]; then echo -e "$1"; else echo -e "$2"; fi
}

# Repeats a command until it succeeds. Fails if the client's daemon exits first, or after a minute.
retry() {
    local deadline=$((SECONDS + 60))
    until "$@"; do
        kill -0 "$pid"
        [ "$SECONDS" -lt "$deadline" ]
        sleep 0.1
    done
}

configure_clamdscan() {
    by_socket "LocalSocket $socket" "TCPSocket $socket\nTCPAddr $host" >"$dir/conf"
}

run_clamdscan() {
    configure_clamdscan
    clamdscan --config-file "$dir/conf" --no-summary "$@"
}

run_node() {
    configure_clamdscan
    NODE_PATH=$tools/clamav_node/node_modules node "$here/client.cjs" "$socket" "$root/usr/bin/clamdscan" "$dir/conf" "$@"
}

run_python() {
    "$tools/clamav_python/bin/python" "$here/client.py" "$(by_socket "$socket" "$host:$socket")" "$@"
}

run_java() {
    java -cp "$tools/clamav_java/*" "$here/Client.java" "$socket" "$@"
}

# With -bh, Exim runs an SMTP session on its standard input, and neither queues nor delivers the mail.
run_exim() {
    local uid gid file exim=()
    uid=$(id -u) gid=$(id -g)
    if [ "$uid" = 0 ]; then
        uid=65534 gid=65534
        exim=(setpriv --reuid "$uid" --regid "$gid" --clear-groups)
    fi
    # Debian's build needs an unprivileged user with this name, which may be unable to read the tools' directory.
    echo "Debian-exim:x:$uid:$gid::$dir:/bin/false" >"$dir/passwd"
    echo "Debian-exim:x:$gid:" >"$dir/group"
    ldd "$root/usr/sbin/exim4" | awk -v root="$root" 'index($3, root) == 1 { print $3 }' |
        xargs cp -t "$dir" "$root/usr/sbin/exim4" "$lib/libnss_wrapper.so"
    exim+=(env "LD_LIBRARY_PATH=$dir" LD_PRELOAD=libnss_wrapper.so "NSS_WRAPPER_PASSWD=$dir/passwd"
        "NSS_WRAPPER_GROUP=$dir/group" "$dir/exim4" -C "$dir/conf" -bh "$host")
    cat >"$dir/conf" <<END
primary_hostname = mail.invalid
spool_directory = $dir/spool
log_file_path = $dir/%s.log
keep_environment =
tls_advertise_hosts =
host_lookup =
rfc1413_hosts =
av_scanner = clamd:$(by_socket "$socket" "$host $socket")
acl_smtp_rcpt = accept
acl_smtp_data = data
begin acl
data:
  deny malware = *
       message = found \$malware_name
  accept
END
    chown -R "$uid:$gid" "$dir"
    for file; do
        printf '%s\n' 'HELO client.invalid' 'MAIL FROM:<a@client.invalid>' 'RCPT TO:<b@mail.invalid>' DATA \
            "${mail_headers[@]}" '' "$(base64 "$file")" . QUIT | sed 's/$/\r/' | "${exim[@]}" |
            sed -n '/^354/ { n; s/\r//; s/^250 .*/clean/; s/^550 //; s/^451 .*/error/; p }'
    done
}

# miltertest takes the place of the mail server.
send_to_milter() { # FILE
    miltertest -s "$here/milter.lua" -D "socket=unix:$dir/milter" -D "headers=$(printf '%s\n' "${mail_headers[@]}")" \
        -D "body=$(base64 "$1")"
}

# The milter defers all mail until its first PING is answered.
is_milter_ready() { [ -S "$dir/milter" ] && [ "$(send_to_milter <(echo ready))" = clean ]; }

run_milter() {
    cat >"$dir/conf" <<END
MilterSocket $dir/milter
ClamdSocket $(by_socket "unix:$socket" "tcp:$host:$socket")
Foreground yes
TemporaryDirectory $dir
OnInfected Reject
LogInfected Basic
LogFile $dir/milter.log
END
    clamav-milter --config-file "$dir/conf" >&2 &
    pid=$! signal=KILL # libmilter takes 5 s to stop
    retry is_milter_ready
    local file result
    for file; do
        result=$(send_to_milter "$file")
        [ "$result" != found ] || result+=" $(sed -n 's/.* infected by //p' "$dir/milter.log" | tail -n 1)"
        echo "$result"
    done
}

run_icap() {
    cat >"$dir/conf" <<END
Port $host:$ICAP_PORT
ServerName icap.invalid
PidFile $dir/pid
CommandsSocket $dir/commands
TmpDir $dir
StartServers 1
MaxServers 1
ServerLog $dir/server.log
AccessLog $dir/access.log
ModulesDir $lib/c_icap
ServicesDir $lib/c_icap
TemplateDir $root/usr/share/c_icap/templates
LoadMagicFile $root/etc/c-icap/c-icap.magic
Module common clamd_mod.so
$(by_socket "clamd_mod.ClamdSocket $socket" "clamd_mod.ClamdHost $host\nclamd_mod.ClamdPort $socket")
Service antivirus virus_scan.so
virus_scan.ScanFileTypes TEXT DATA EXECUTABLE ARCHIVE
virus_scan.DefaultEngine clamd
END
    c-icap -N -f "$dir/conf" >&2 &
    pid=$!
    retry test -p "$dir/commands"
    local file name number=0 service
    for file; do
        service="virus_scan?allow204=on&mode=simple&number=$((++number))"
        c-icap-client -i "$host" -p "$ICAP_PORT" -s "$service" -f "$file" -v >"$dir/response" 2>&1 || true
        name=$(sed -n 's/.*X-Infection-Found:.*Threat=\(.*\);.*/\1/p' "$dir/response")
        # The client does not print the status of an error.
        retry grep -F "RESPMOD $service " "$dir/access.log" | sed "s/.* 204$/clean/; s/.* 200$/found $name/; s/.* 500$/error/"
    done
}

"run_$client" "$@"
