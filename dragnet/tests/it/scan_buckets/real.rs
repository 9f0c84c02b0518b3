//! Scans of a real S3 server.

use std::fs;

use serde_json::{Value, json};
use testcluster::S3Server;
use types::Digest;

use super::{Fixture, MARKER, counts, parse};
use crate::cluster::{stderr, stdout};

/// Uploads an object. `key` is percent-encoded, and `content` is a text or `@FILE`.
fn put(fixture: &Fixture, server: &S3Server, key: &str, content: &str) {
    let script = "exec curl -sSf -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' \
                  -u \"$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY\" --data-binary \"$1\" \"$0\"";
    let url = format!("http://{}/samples/{key}", server.address());
    let output = fixture.command("sh").args(["-c", script, &url, content]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

#[test]
#[ignore = "needs versitygw, which tools/setup.sh installs"]
fn urls_name_objects_or_prefixes_and_mix_with_paths() {
    let Some(server) = S3Server::start_or_skip("samples") else { return };
    let fixture = Fixture::new(server.environment());
    fs::write(fixture.dir.path().join("local"), MARKER).unwrap();
    let objects = [
        ("in/named.exe", "plain"),
        ("in/a%20b%2520%23%3F/c%20d%2520%23%3F", MARKER),
        ("in/tab%09/line%0Aerror", MARKER),
        ("in/empty", ""),
        ("in/folder/", ""),
        ("input", MARKER),
    ];
    for (key, content) in objects {
        put(&fixture, &server, key, content);
    }
    let matched =
        ["s3://samples/in/a b%20#?/c d%20#?", "s3://samples/in/named.exe", "s3://samples/in/tab\t/line\nerror"];

    for url in ["s3://samples/in", "s3://samples/in/"] {
        let output = fixture.scan(&["--json", "--fail-on=unscanned", url]);
        let (paths, receipt) = parse(&output);
        assert_eq!((output.status.code(), paths), (Some(0), matched.map(str::to_owned).to_vec()), "{output:?}");
        assert_eq!((counts(&receipt, ["files", "clean"]), &receipt["not_listed"]["special"]), ([4, 1], &json!(1)));
        // A slow request may be sent twice.
        let [requests, read, scanned] = counts(&receipt, ["bucket_requests", "bucket_bytes", "bytes"]);
        assert!(requests >= 4 && read >= scanned && scanned == 33, "{receipt}");
    }
    for urls in [matched, ["s3://samples/in/a b%20#?", matched[1], "s3://samples/in/tab\t/"]] {
        let (paths, receipt) = parse(&fixture.scan(&[&["--json", "local"], &urls[..]].concat()));
        assert_eq!(paths, [&["local"], &matched[..]].concat());
        assert_eq!(receipt["files"], 4);
    }

    let output = fixture.scan(&["--fail-on=findings", "s3://samples"]);
    let text = stdout(&output);
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    for part in ["  s3://samples/in/tab\\x09/line\\x0aerror\n", " B read\n", "add files s3://samples/ &&"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let sarif = stdout(&fixture.scan(&["--format", "sarif", matched[0]]));
    assert!(sarif.contains("\"s3://samples/in/a%20b%2520%23%3F/c%20d%2520%23%3F\""), "{sarif}");
}

#[test]
#[ignore = "needs versitygw, which tools/setup.sh installs"]
fn options_apply_to_objects() {
    let Some(server) = S3Server::start_or_skip("samples") else { return };
    let fixture = Fixture::new(server.environment());
    let ranged = [&vec![0; 9 << 20][..], MARKER.as_bytes()].concat();
    fs::write(fixture.dir.path().join("ranged"), &ranged).unwrap();
    fs::write(fixture.dir.path().join("packed.zst"), zstd::encode_all(MARKER.as_bytes(), 1).unwrap()).unwrap();
    for (key, content) in [("in/ranged", "@ranged"), ("in/packed.zst", "@packed.zst"), ("in/cache/a", MARKER)] {
        put(&fixture, &server, key, content);
    }

    let text = stdout(&fixture.scan(&["--json", "s3://samples/in/ranged"]));
    let file: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    assert_eq!(file["sha256"], Digest::of(&ranged).to_string());

    let options = ["--json", "--exclude=cache/**", "--max-file-size=1MiB", "--fail-on=unscanned"];
    let output = fixture.scan(&[&options[..], &["s3://samples/in", "ranged"]].concat());
    let (_, receipt) = parse(&output);
    assert_eq!((counts(&receipt, ["files", "matched", "too_large"]), output.status.code()), ([3, 1, 2], Some(4)));
    assert_eq!(receipt["not_listed"]["filtered"], 1);
    assert!(stdout(&output).contains("\"member\""), "{output:?}");
    assert!(counts(&receipt, ["bucket_bytes"]) < [1000], "{receipt}");
    assert!(stderr(&output).contains("s3://samples/in/ranged: it is larger than 1.0 MiB"), "{output:?}");
}

#[test]
#[ignore = "needs versitygw, which tools/setup.sh installs"]
fn mistakes_fail_before_the_scan_and_say_what_to_set() {
    let Some(server) = S3Server::start_or_skip("samples") else { return };
    let fixture = Fixture::new(server.environment());
    put(&fixture, &server, "in/a", MARKER);
    for (url, variable, advice) in [
        ("s3://missing/in", None, "the bucket does not exist"),
        ("s3://samples/i", None, "s3://samples/i matches no object"),
        ("s3://samples/in/*", None, "use --include"),
        ("s3://samples/in", Some(("AWS_REGION", "eu-west-1")), "set AWS_REGION"),
        ("s3://samples/in", Some(("AWS_SECRET_ACCESS_KEY", "wrong")), "the credentials are invalid"),
        ("s3://samples/in", Some(("AWS_ALLOW_HTTP", "false")), "set AWS_ALLOW_HTTP=true"),
    ] {
        let output = fixture.scan_command(&["s3://samples/in/a", url]).envs(variable).output().unwrap();
        assert_eq!((output.status.code(), stdout(&output).as_str()), (Some(1), ""), "{output:?}");
        assert!(stderr(&output).contains(advice), "{advice}: {output:?}");
    }
}
