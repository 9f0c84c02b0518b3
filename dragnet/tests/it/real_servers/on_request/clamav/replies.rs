//! Compares the replies to raw requests with ClamAV's. `e2e/servers/clamav/replies.py` defines the notation.

use std::collections::BTreeMap;

use super::fixture::{Fixture, Transport::Unix};

/// Requests whose replies differ on purpose, with a part of ClamAV's reply and of Dragnet's.
const DIFFERENCES: [(&str, &str, &str); 6] = [
    ("zVERSION~", "ClamAV ", "Dragnet"),
    ("zVERSIONCOMMANDS~", "| COMMANDS: ", "| COMMANDS: "),
    ("zSTATS~", "\nEND~", "\nEND~"),
    ("zBOGUS~", "UNKNOWN COMMAND~", " ERROR~"),
    ("zSCAN DIR/missing~", " ERROR~", " ERROR~"),
    ("zSCAN DIR/link~", "DIR/link: OK~", " ERROR~"),
];

fn requests_with_equal_replies() -> Vec<String> {
    let mut in_session = vec!["zPING~".to_owned(), "zINSTREAM~<chunks large>".to_owned()];
    let mut requests = Vec::from(["PING", "nPING\n", "zRELOAD~", "nALLMATCHSCAN DIR/clean\n"].map(str::to_owned));
    for file in ["clean", "empty", "match", "encrypted.zip"] {
        in_session.push(format!("zINSTREAM~<chunks {file}>"));
        in_session.push(format!("zFILDES~<fd {file}>"));
        in_session.push(format!("zSCAN DIR/{file}~"));
    }
    for command in ["SCAN", "CONTSCAN", "MULTISCAN"] {
        for path in ["clean", "empty", "match", "encrypted.zip", "clean-dir", "match-dir", "encrypted-dir"] {
            let line = format!("{command} DIR/{path}");
            requests.extend([format!("z{line}~"), format!("n{line}\n"), format!("{line}\n"), line]);
        }
    }
    requests.push("zCONTSCAN DIR/empty-dir~".to_owned());
    requests.extend(in_session.iter().map(|request| format!("zIDSESSION~{request}<wait>zEND~")));
    requests.extend(in_session);
    requests
}

#[test]
#[ignore = "needs ClamAV and its clients; run by `make servers`"]
fn replies_equal_those_of_clamav() {
    let Some(fixture) = Fixture::start_or_skip() else { return };
    let dragnet = fixture.start_dragnet(Unix, Some("--on-encrypted=found"));
    let (dir, equal) = (fixture.dir(), requests_with_equal_replies());
    let replies = |socket: &str| -> BTreeMap<String, String> {
        let mut args = vec![socket, dir.to_str().unwrap()];
        args.extend(equal.iter().map(String::as_str));
        args.extend(DIFFERENCES.map(|(request, _, _)| request));
        serde_json::from_str(&fixture.server.script("clamav/replies.py", &args)).unwrap()
    };
    let (theirs, ours) = (replies(fixture.clamav(Unix)), replies(&dragnet.socket));
    for request in &equal {
        assert!(!theirs[request].is_empty(), "{request:?}");
        assert_eq!(ours[request], theirs[request], "{request:?}");
    }
    for (request, their_part, our_part) in DIFFERENCES {
        assert!(theirs[request].contains(their_part), "{request}: {:?}", theirs[request]);
        assert!(ours[request].contains(our_part), "{request}: {:?}", ours[request]);
    }
}
