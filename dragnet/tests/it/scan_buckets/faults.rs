//! Scans of a scripted bucket: Google, failures, limits and interruption.

use std::{
    io::{BufRead as _, BufReader},
    process::Stdio,
    thread,
};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use testbucket::s3::object;
use testkit::server::Reply;

use super::{
    MARKER, counts,
    fake::{LISTED_ETAG, listing, replaced, serve, unchanged},
    parse,
};
use crate::cluster::{PROGRAM, interruptible, stderr, stdout};

#[test]
fn scans_google() {
    let fixture = serve(|target| match target {
        "/samples/in/a%20b" => unchanged(MARKER),
        _ if target.contains("list-type=2") => listing(&[("in/a b", MARKER.len())], false),
        _ => Reply::error(404, "NoSuchKey"),
    });
    let output = fixture.scan(&["--json", "gs://samples/in/"]);
    assert_eq!(parse(&output).0, ["gs://samples/in/a b"], "{output:?}");
}

#[test]
fn content_encoding_is_followed() {
    /// The marker as a raw Deflate stream, which has no signature.
    const STORED: &[u8] = b"\x4b\x54\x28\xc9\x4c\x4f\x2d\xd2\x4d\x4a\x4d\x2d\xc9\x49\x05\x00";
    let fixture = serve(|target| match target {
        "/samples/in/encoded" => object(STORED, LISTED_ETAG).with("content-encoding", "deflate"),
        "/samples/in/plain" => object(STORED, LISTED_ETAG),
        "/samples/in/replaced" => object(STORED, "\"0x2\"").with("content-encoding", "deflate"),
        _ => listing(&["in/encoded", "in/plain", "in/replaced"].map(|key| (key, STORED.len())), false),
    });
    let output = fixture.scan(&["--json", "s3://samples/in/"]);
    assert_eq!(parse(&output).0, ["s3://samples/in/encoded", "s3://samples/in/replaced"], "{output:?}");
}

#[test]
fn replaced_objects_are_scanned_and_failures_are_never_clean() {
    let fixture = serve(|target| match target {
        "/samples/in/clean" => unchanged("plain"),
        "/samples/in/replaced" => replaced(MARKER),
        "/samples/in/grown" => replaced(&MARKER.repeat(100)),
        "/samples/in/archived" => Reply::error(403, "InvalidObjectState"),
        "/samples/in/denied" => Reply::error(403, "AccessDenied"),
        _ if target.contains("continuation-token") => Reply::error(400, "ExpiredToken"),
        _ if target.contains("list-type=2") => {
            let keys =
                ["in/../a", "in/archived", "in/clean", "in/deleted\u{202e}", "in/denied", "in/grown", "in/replaced"];
            listing(&keys.map(|key| (key, "plain".len())), true)
        }
        _ => Reply::error(404, "NoSuchKey"),
    });
    let output = fixture.scan(&["--json", "--max-file-size=1KiB", "--fail-on=unscanned", "s3://samples/in/"]);
    let (paths, receipt) = parse(&output);
    assert_eq!(paths, ["s3://samples/in/replaced"], "{output:?}");
    let fields = ["files", "clean", "unreadable", "gone", "too_large", "folders_unreadable"];
    assert_eq!((counts(&receipt, fields), output.status.code()), ([7, 1, 3, 1, 1, 1], Some(4)), "{output:?}");
    for warning in [
        "s3://samples/in/archived: the object is archived",
        "s3://samples/in/denied: access to the object is denied",
        "s3://samples/in/deleted\\xe2\\x80\\xae: it was deleted",
        "failed to list all of directory s3://samples/in/: ",
    ] {
        assert!(stderr(&output).contains(warning), "{warning}: {output:?}");
    }
}

#[test]
fn object_needs_no_permission_to_list() {
    let fixture = serve(|target| match target {
        "/samples/a" => unchanged(MARKER),
        _ => Reply::error(403, "AccessDenied"),
    });
    assert_eq!(parse(&fixture.scan(&["--json", "s3://samples/a"])).0, ["s3://samples/a"]);
}

#[test]
fn missing_credentials_and_redirects_say_what_to_set() {
    let mut fixture = serve(|target| match target {
        "/latest/api/token" => Reply::error(404, "NotFound"),
        _ => Reply::error(301, "PermanentRedirect"),
    });
    assert!(stderr(&fixture.scan(&["s3://samples/in"])).contains("set AWS_REGION"));
    // The client then asks the metadata service, which is the same server.
    fixture.variables.retain(|(name, _)| !name.contains("ACCESS_KEY"));
    let output = fixture.scan(&["s3://samples/in"]);
    assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""));
    assert!(stderr(&output).contains("no credentials were found; set AWS_ACCESS_KEY_ID"), "{output:?}");
}

/// There are more objects than descriptors, so the scan ends only if scanned objects make room for the others.
#[test]
fn open_files_are_bounded() {
    let fixture = serve(|target| match target.contains("list-type=2") {
        true => listing(&(0..600).map(|number| (number.to_string(), 5)).collect::<Vec<_>>(), false),
        false => unchanged("plain"),
    });
    let script = "ulimit -n 512 && exec \"$0\" scan --json --threads 1 --no-cache --rules rules.yar s3://samples";
    let output = fixture.command("sh").args(["-c", script, PROGRAM]).output().unwrap();
    assert_eq!(counts(&parse(&output).1, ["files", "clean"]), [600, 600], "{output:?}");
}

#[test]
fn stalled_download_delays_neither_other_objects_nor_ctrl_c() {
    let fixture = serve(|target| match target {
        "/samples/a-stalled" => loop {
            thread::park();
        },
        "/samples/b" => unchanged(MARKER),
        _ => listing(&[("a-stalled", 1), ("b", MARKER.len())], false),
    });
    let mut command = interruptible(&fixture.scan_command(&["--json", "s3://samples"]));
    let mut scan = command.env("AWS_READ_TIMEOUT", "1h").stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(scan.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().contains("s3://samples/b"));
    kill_process(Pid::from_raw(scan.id().cast_signed()).unwrap(), Signal::INT).unwrap();
    let last: Value = serde_json::from_str(&lines.next().unwrap()).unwrap();
    assert_eq!((&last["receipt"]["interrupted"], scan.wait().unwrap().code()), (&true.into(), Some(130)));
    assert_eq!(counts(&last["receipt"], ["matched", "clean"]), [1, 0]);
}
