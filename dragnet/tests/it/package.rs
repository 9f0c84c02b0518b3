//! Installs the release package into an empty root, without access to the checkout, and runs a hunt there.

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::{Command, Output},
};

use testcluster::Checkout;
use testkit::skip;

use crate::cluster::{PROGRAM, stderr, stdout};

/// The shell that runs the package's scripts.
const SHELL: &str = "/bin/sh";

/// A user session, followed by the commands that systemd would run. It uses an empty root and a network namespace, so
/// `up` gets its default ports.
const SESSION: &str = r#"
set -eu
root=$1 archive=$2 package=$3 up=
ip link set lo up
mount -t proc proc "$root/proc"
mount --rbind /dev "$root/dev"
enter=(env -i PATH=/usr/local/bin:/usr/bin:/usr/sbin HOME=/srv chroot)
say() { echo "\$ $*"; "${enter[@]}" "$root" "$@" 2>&1; }
start() { # WORDS COMMAND..: in the background, until it says these words
    local words=$1 line log=
    shift
    rm -f "$root/said" # one of its own, which ends with the command
    mkfifo "$root/said"
    "$@" >"$root/said" 2>&1 &
    up=$!
    while IFS= read -r line; do
        [[ $line != *"$words"* ]] || return 0
        log+=$line$'\n'
    done <"$root/said"
    echo "$* did not get that far: $log"
    exit 1
}
stop() { kill "$up"; wait "$up" || true; up=; }
trap '[ -z "$up" ] || stop' EXIT

tar -C "$root/usr/local" --strip-components 1 -xzf "$archive"
say dragnet scan /srv/files/upload.php
if [ -n "$package" ]; then
    rm -r "$root/usr/local"/*
    # As on a machine that has what the package depends on, in these versions, and nothing else.
    mkdir -p "$root"/var/lib/dpkg/{info,updates}
    # A library may also be installed for other architectures.
    for name in $(dpkg-deb --field "$package" Depends | sed 's/([^)]*)//g; s/,//g'); do
        dpkg --status "$name:$(dpkg --print-architecture)" 2>/dev/null || dpkg --status "$name"
        echo
    done >"$root/var/lib/dpkg/status"
    export PATH=$PATH:/usr/sbin:/sbin
    dpkg --root="$root" --log=/dev/null --install "$package" >"$root/dpkg" 2>&1 || { cat "$root/dpkg"; exit 1; }
fi

say dragnet || true
say dragnet scan /srv/files
start 'Ctrl-C stops it' "${enter[@]}" "$root" dragnet up --scanners 1
say dragnet rules examples /srv/my-rules
say dragnet corpus add files /srv/files
say dragnet rules push /srv/my-rules
say dragnet hunt watch --until-caught-up
say dragnet findings
say dragnet receipt
say kv-server --version
say dragnet scan /usr/bin/dragnet || say dragnet scan /usr/local/bin/dragnet
stop

units=$(dirname "$(find "$root/usr" -name dragnet.service)")
unit() { sed -n 's/ [$]DRAGNET_UP_OPTIONS//; s/^ExecStart=//p' "$units/$1.service"; }
# As a user of its own, where root may become one; systemd makes the folder.
as=--userspec=65534:65534
"${enter[@]}" "$as" / true 2>/dev/null || as=--userspec=0:0
mkdir -p "$root"/var/{lib,cache}/dragnet
chmod 1777 "$root/tmp"
chown "${as#*=}" "$root"/var/{lib,cache}/dragnet
variables=$(sed -n 's/^Environment=//p' "$units/dragnet.service")
start 'Ctrl-C stops it' env -i PATH=/usr/sbin:/usr/bin HOME=/ $variables chroot "$as" "$root" $(unit dragnet)
service=$up
say dragnet status
# Root has the stopped cluster from above in its home directory, on the same ports.
echo http://stopped.invalid/ >"$root/srv/.local/share/dragnet/web/url"
say dragnet web login
echo "files of other users: $(find "$root/var/lib/dragnet" ! -uid "${as##*:}" | wc -l)"
start 'session opened' env -i PATH=/usr/sbin:/usr/bin DRAGNET_KEEP=/var/cache/dragnet-worker \
    DRAGNET_ORCHESTRATORS=127.0.0.1:7601,127.0.0.1:7602,127.0.0.1:7603 chroot "$root" $(unit dragnet-worker)
stop
up=$service
stop

if [ -n "$package" ]; then
    dpkg --root="$root" --log=/dev/null --remove dragnet >"$root/dpkg" 2>&1 || { cat "$root/dpkg"; exit 1; }
    echo "left by the package: $(find "$root/usr" -name '*dragnet*' | wc -l)"
fi
"#;

/// The packages, and a root with only a shell and the program's declared library dependencies.
struct Packages {
    root: PathBuf,
    archive: PathBuf,
    /// `None` if this machine has no dpkg.
    debian: Option<PathBuf>,
}

impl Packages {
    fn make(dir: &Path) -> Self {
        let script = Checkout::find().unwrap().repository().join("tools/package.sh");
        let built = ok(Command::new(script).arg("dist").arg(PROGRAM).arg(dir));
        let built = |end: &str| built.lines().find(|line| line.ends_with(end)).map(PathBuf::from);
        let root = dir.join("root");
        for dir in ["proc", "dev", "tmp", "srv/files", "usr/local"] {
            fs::create_dir_all(root.join(dir)).unwrap();
        }
        copy(Path::new(SHELL), &root);
        for program in [PROGRAM, SHELL] {
            let libraries = ok(Command::new("ldd").arg(program));
            for library in libraries.split_whitespace().filter(|word| word.starts_with('/')) {
                copy_library(Path::new(library), &root);
            }
        }
        Self { root, archive: built(".tar.gz").unwrap(), debian: built(".deb") }
    }
}

fn ok(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

/// Copies a file to the same path below `root`, following links.
fn copy(file: &Path, root: &Path) {
    let to = root.join(file.strip_prefix("/").unwrap());
    fs::create_dir_all(to.parent().unwrap()).unwrap();
    fs::copy(file, to).unwrap();
}

/// Copies a library to a directory that the loader searches without an `ld.so.cache`.
fn copy_library(library: &Path, root: &Path) {
    if ["/lib", "/lib64", "/usr/lib", "/usr/lib64"].iter().any(|dir| library.starts_with(dir)) {
        return copy(library, root);
    }
    let dir = root.join("usr/lib");
    fs::create_dir_all(&dir).unwrap();
    fs::copy(library, dir.join(library.file_name().unwrap())).unwrap();
}

/// Runs a script as root in new mount, PID and network namespaces. Returns `None` if that is not permitted.
fn isolated(script: &str, arguments: &[&Path]) -> Option<Output> {
    let unshare = |script: &str| {
        let mut command = Command::new("unshare");
        if !rustix::process::geteuid().is_root() {
            command.args(["--user", "--map-root-user"]);
        }
        command.args(["--mount", "--pid", "--fork", "--kill-child", "--net", "bash", "-c", script, "bash"]);
        command.args(arguments).output()
    };
    let is_permitted =
        unshare("ip link set lo up && mount -t proc proc /proc").is_ok_and(|output| output.status.success());
    is_permitted.then(|| unshare(script).unwrap())
}

#[test]
#[ignore = "needs iproute2; run by `make e2e`"]
fn package_runs_a_hunt_in_an_empty_root() {
    let dir = tempfile::tempdir().unwrap();
    let Packages { root, archive, debian } = Packages::make(dir.path());
    fs::write(root.join("srv/files/upload.php"), "<?php system($_GET['command']); ?>").unwrap();
    fs::write(root.join("srv/files/letter.txt"), "Dear all").unwrap();
    let Some(session) = isolated(SESSION, &[&root, &archive, debian.as_deref().unwrap_or(Path::new(""))]) else {
        return skip("this user cannot create the required namespaces");
    };
    let reported = format!("{}{}", stdout(&session), stderr(&session));
    assert!(session.status.success(), "{reported}");
    let after = |command: &str| {
        let rest =
            reported.split_once(&format!("$ {command}\n")).unwrap_or_else(|| panic!("no {command} in\n{reported}")).1;
        rest.split("\n$ ").next().unwrap()
    };
    let unpacked = after("dragnet scan /srv/files/upload.php");
    assert!(unpacked.contains("php_runs_request") && unpacked.contains("1 listed; the sum adds up"), "{unpacked}");
    let greeting = after("dragnet");
    assert!(greeting.contains("dragnet scan ") && greeting.contains("dragnet up "), "{greeting}");
    let scanned = after("dragnet scan /srv/files");
    assert!(scanned.contains("php_runs_request") && scanned.contains("2 listed; the sum adds up"), "{scanned}");
    let found = after("dragnet findings");
    assert!(found.contains("my-rules/php_runs_request  [high]  /srv/files/upload.php"), "{found}");
    assert!(after("dragnet receipt").contains("2 stored; the sum adds up"), "{reported}");
    assert!(after("kv-server --version").starts_with("kv-server "), "{reported}");
    // Malware rules must not match this program itself.
    let itself =
        reported.split_once("bin/dragnet\n").expect("the executable should be scanned").1.split("\n$ ").next().unwrap();
    let false_positive = ["medium", "high", "critical", "test_eicar"].iter().find(|word| itself.contains(*word));
    assert!(false_positive.is_none() && itself.contains("1 listed; the sum adds up"), "{itself}");
    assert!(after("dragnet status").contains("1 of 1 voters reachable"), "{reported}");
    let login = after("dragnet web login");
    assert!(login.starts_with("http://127.0.0.1:") && login.contains("files of other users: 0"), "{login}");
    assert!(debian.is_none() || reported.contains("left by the package: 0\n"), "{reported}");
}

#[test]
fn install_puts_all_files_in_standard_locations_and_uninstall_removes_them() {
    let dir = tempfile::tempdir().unwrap();
    let script = Checkout::find().unwrap().repository().join("tools/package.sh");
    ok(Command::new(script).args(["install", PROGRAM, "/opt/dragnet"]).env("DESTDIR", dir.path()));
    let prefix = dir.path().join("opt/dragnet");
    let read = |path: &str| fs::read_to_string(prefix.join(path)).unwrap_or_else(|error| panic!("{path}: {error}"));
    let mode = fs::metadata(prefix.join("bin/dragnet")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o755);
    let sections = |path: &str| ok(Command::new("readelf").args(["--wide", "--sections"]).arg(prefix.join(path)));
    let program = sections("bin/dragnet");
    assert!(program.contains(".gnu_debuglink") && !program.contains(".symtab"), "{program}");
    assert!(sections("bin/.debug/dragnet.debug").contains(".symtab"));
    assert_eq!(fs::read_link(prefix.join("bin/scan-worker")).unwrap(), Path::new("dragnet"));
    assert!(read("lib/systemd/system/dragnet.service").contains("\nExecStart=/opt/dragnet/bin/dragnet up "));
    assert!(
        read("lib/systemd/system/dragnet-worker.service").contains("\nExecStart=/opt/dragnet/bin/dragnet scan-worker")
    );
    assert!(read("lib/systemd/system/dragnet-setup@.service").contains("=/opt/dragnet/lib/dragnet/setup-service %i\n"));
    assert!(read("lib/dragnet/setup-service").starts_with("#!/bin/sh"));
    assert!(read("lib/sysusers.d/dragnet-worker.conf").starts_with("u dragnet-worker "));
    if Command::new("systemd-analyze").arg("--version").output().is_ok() {
        let units = dir.path().join("units");
        fs::create_dir(&units).unwrap();
        for unit in ["dragnet-setup@.service", "dragnet.service", "dragnet-worker.service"] {
            let text = read(&format!("lib/systemd/system/{unit}")).replace("/opt/dragnet", prefix.to_str().unwrap());
            fs::write(units.join(unit), text).unwrap();
            let verified = Command::new("systemd-analyze").args(["verify", "--man=no"]).arg(units.join(unit)).output();
            // It may also report problems with this machine's own units.
            let message = stderr(&verified.unwrap());
            assert!(!message.contains("dragnet"), "{message}");
        }
    }
    assert!(read("share/bash-completion/completions/dragnet").contains("dragnet__subcmd__scan"));
    let sbom: serde_json::Value = serde_json::from_str(&read("share/doc/dragnet/sbom.cdx.json")).unwrap();
    assert_eq!(sbom["metadata"]["component"]["version"], env!("CARGO_PKG_VERSION"));
    let components = sbom["components"].as_array().unwrap();
    let has = |purl: &str| components.iter().any(|it| it["purl"].as_str().unwrap().starts_with(&format!("pkg:{purl}")));
    let libyara = format!("generic/yara@{}", engine::engine_version());
    for shipped in ["cargo/openraft@", libyara.as_str(), "generic/rocksdb@", "npm/react@"] {
        assert!(has(shipped), "{shipped} is missing");
    }
    assert!(components.iter().any(|it| it["name"].as_str().unwrap().starts_with("libmagic")));
    for not_shipped in ["cargo/proptest@", "cargo/bindgen@", "cargo/serde_derive@", "cargo/windows-sys@", "npm/vite@"] {
        assert!(!has(not_shipped), "{not_shipped} is listed");
    }
    for page in ["dragnet", "dragnet-rules-push", "kv-server"] {
        assert!(
            File::open(prefix.join(format!("share/man/man1/{page}.1.gz"))).unwrap().metadata().unwrap().len() > 500
        );
    }
    let licences =
        ok(Command::new("gzip").args(["-dc"]).arg(prefix.join("share/doc/dragnet/licences-of-others.txt.gz")));
    for word in ["tokio-1.", "Facebook", "The YARA Authors", "LZ4 Library", "SIL OPEN FONT LICENSE"] {
        assert!(licences.contains(word), "{word}");
    }
    // These crates have no licence file. Each is named once in the list, and once above its licence text.
    for name in ["yara-x-parser-", "tinyzip-", "pulley-interpreter-", "tonic-prost-", "openraft-rt-tokio-"] {
        assert_eq!(licences.lines().filter(|line| line.starts_with(name)).count(), 2, "{name}");
    }
    uninstall_keeps_only_data_and_other_programs(dir.path());
}

fn uninstall_keeps_only_data_and_other_programs(destination: &Path) {
    let prefix = destination.join("opt/dragnet");
    fs::remove_file(prefix.join("bin/orchestrator")).unwrap();
    fs::create_dir(prefix.join("share/dragnet")).unwrap();
    let kept = ["bin/orchestrator", "share/dragnet/up.json", "share/man/man1/orchestrator-client.1.gz"];
    for path in kept {
        fs::write(prefix.join(path), "").unwrap();
    }
    let script = Checkout::find().unwrap().repository().join("tools/package.sh");
    let uninstall = || ok(Command::new(&script).args(["uninstall", "/opt/dragnet"]).env("DESTDIR", destination));
    assert!(uninstall().contains("removed Dragnet"));
    let found = ok(Command::new("find").arg(&prefix).args(["!", "-type", "d", "-printf", "%P\\n"]));
    let mut left: Vec<_> = found.lines().collect();
    left.sort_unstable();
    assert_eq!(left, kept);
    assert!(uninstall().contains("nothing is installed"));
}
