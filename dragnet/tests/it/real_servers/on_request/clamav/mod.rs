//! Runs ClamAV's clients against `dragnet clamd`, and against ClamAV's own daemon with the same rule.

mod clamdscan;
mod fixture;
mod replies;

use fixture::{
    Fixture,
    Transport::{self, Tcp, Unix},
};
use testkit::free_port;

use crate::cluster::{stderr, stdout};

const ENCRYPTED: &str = "found Heuristics.Encrypted.Zip";

/// Scans a clean, a matching and an encrypted file under each policy. The client scans each file in `ways` ways.
fn check_client(client: &str, ways: usize, transports: &[Transport]) {
    let Some(fixture) = Fixture::start_or_skip() else { return };
    let check = |server: &str, socket: &str, encrypted: &str| {
        let files = ["clean", "match", "encrypted.zip"].map(|name| fixture.dir().join(name));
        let mut command = fixture.client(client, socket);
        let output = command.args(files).env("ICAP_PORT", free_port().to_string()).output().unwrap();
        let lines = ["clean", "found YARA.needle.UNOFFICIAL", encrypted].map(|line| format!("{line}\n").repeat(ways));
        let actual = (output.status.code(), stdout(&output));
        assert_eq!(actual, (Some(0), lines.concat()), "{server} at {socket}: {}", stderr(&output));
    };
    let policies = [(None, "error"), (Some("--on-encrypted=found"), ENCRYPTED), (Some("--on-encrypted=ok"), "clean")];
    for &transport in transports {
        check("ClamAV", fixture.clamav(transport), ENCRYPTED);
        for (flag, encrypted) in policies {
            let dragnet = fixture.start_dragnet(transport, flag);
            check("Dragnet", &dragnet.socket, encrypted);
        }
    }
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn exim_accepts_rejects_and_defers_mail() {
    check_client("exim", 1, &[Unix, Tcp]);
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn milter_accepts_rejects_and_defers_mail() {
    check_client("milter", 1, &[Unix, Tcp]);
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn c_icap_passes_blocks_and_fails_responses() {
    check_client("icap", 1, &[Unix, Tcp]);
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn node_client_parses_each_result() {
    check_client("node", 4, &[Unix, Tcp]);
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn python_client_parses_each_result() {
    check_client("python", 4, &[Unix, Tcp]);
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn java_client_parses_each_result() {
    check_client("java", 4, &[Tcp]);
}
