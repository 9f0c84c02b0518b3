//! Runs `clamdscan` in each of its modes.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write as _},
    process::{Output, Stdio},
};

use super::fixture::{
    Fixture,
    Transport::{Tcp, Unix},
};
use crate::cluster::stdout;

const MODES: [&str; 7] =
    ["", "--multiscan", "--allmatch", "--stream", "--fdpass", "--multiscan --stream", "--multiscan --fdpass"];
/// Inputs, and their exit codes with Dragnet's default policy.
const FILES: [(&str, i32); 3] = [("clean", 0), ("match", 1), ("encrypted.zip", 2)];
const DIRECTORIES: [(&str, i32); 3] = [("clean-dir", 0), ("match-dir", 1), ("encrypted-dir", 2)];

fn run(fixture: &Fixture, socket: &str, args: &str) -> Output {
    fixture.client("clamdscan", socket).args(args.split_whitespace()).output().unwrap()
}

/// Returns the exit code and the distinct lines. With `--allmatch`, ClamAV repeats a match.
fn summary(output: &Output) -> (Option<i32>, BTreeSet<String>) {
    (output.status.code(), stdout(output).lines().map(str::to_owned).collect())
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn every_mode_prints_the_same_as_with_clamav() {
    let Some(fixture) = Fixture::start_or_skip() else { return };
    for transport in [Unix, Tcp] {
        let dragnet = fixture.start_dragnet(transport, Some("--on-encrypted=found"));
        let compare = |args: &str, code: i32| {
            let expected = summary(&run(&fixture, fixture.clamav(transport), args));
            assert_eq!(expected.0, Some(code), "{args}: {expected:?}");
            assert_eq!(summary(&run(&fixture, &dragnet.socket, args)), expected, "{args} at {}", dragnet.socket);
        };
        for mode in MODES {
            for (path, code) in FILES.into_iter().chain(DIRECTORIES) {
                compare(&format!("{mode} {path}"), code.min(1));
            }
        }
        // The second reload exceeds the rate limit.
        for args in ["--ping 1", "--reload", "--reload"] {
            compare(args, 0);
        }
        // Without a valid reply, clamdscan prints its own version.
        let version = stdout(&run(&fixture, &dragnet.socket, "--version"));
        assert!(version.starts_with("ClamAV ") && version.contains("Dragnet"), "{version}");
    }
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn incomplete_scan_fails_in_every_mode() {
    let Some(fixture) = Fixture::start_or_skip() else { return };
    for transport in [Unix, Tcp] {
        let dragnet = fixture.start_dragnet(transport, None);
        for mode in MODES {
            for (path, code) in FILES.into_iter().chain(DIRECTORIES).chain([("large", 2)]) {
                let output = run(&fixture, &dragnet.socket, &format!("{mode} {path}"));
                assert_eq!(output.status.code(), Some(code), "{mode} {path} at {}: {output:?}", dragnet.socket);
            }
        }
        for (name, code) in FILES {
            let path = fixture.dir().join(name);
            let (pipe, mut writer) = io::pipe().unwrap();
            writer.write_all(&fs::read(&path).unwrap()).unwrap();
            drop(writer);
            for input in [Stdio::from(pipe), Stdio::from(File::open(&path).unwrap())] {
                let output = fixture.client("clamdscan", &dragnet.socket).arg("-").stdin(input).output().unwrap();
                assert_eq!(stdout(&output).contains("Not fully scanned (encrypted) ERROR"), code == 2, "{output:?}");
                // clamdscan does not count errors for its standard input, and the server cannot recognize it over TCP.
                let code = if code == 2 && matches!(transport, Tcp) { 0 } else { code };
                assert_eq!(output.status.code(), Some(code), "{name} as input at {}: {output:?}", dragnet.socket);
            }
        }
    }
}
