//! Tests which desired states a server accepts from requests and from its file.

use std::fs;

use kv_admin::{Desired, ErrorCode};
use serde_json::json;
use testkit::http;

use super::{
    fixture::{Fixture, Server},
    owned::two_versions,
    owner::{DESIRED_PATH, rejection, serve},
};

fn desired_of(server: &Server) -> Option<Desired> {
    serde_json::from_value(server.status()["desired"].clone()).unwrap()
}

#[test]
fn stale_generations_are_ignored_and_a_new_owner_resets_them() {
    let (fixture, first, second) = two_versions();
    let mut server = fixture.owned_server("kv-0", &[]);
    let current = serve("a", 5, first);
    server.push(&current);
    server.wait_for_tag("v1");
    assert_eq!(server.push(&current).switches, 1, "a repeated request is accepted and changes nothing");
    for generation in [4, 5] {
        assert_eq!(rejection(server.try_push(&serve("a", generation, second))), (409, ErrorCode::StaleGeneration));
    }
    drop(server);

    // The server reads the file before it binds its ports.
    fixture.write_desired(&serve("a", 4, second));
    let mut server = fixture.owned_server("kv-0", &[]);
    assert_eq!(desired_of(&server), Some(current));
    server.push(&serve("b", 1, second));
    server.wait_for_tag("v2");
}

#[test]
fn lagging_file_does_not_restore_the_previous_owner() {
    let (fixture, first, second) = two_versions();
    fixture.write_desired(&serve("a", 5, second));
    let current = serve("b", 1, first);
    fixture.owned_server("kv-0", &[]).push(&current);

    fixture.write_desired(&serve("a", 6, second));
    let mut server = fixture.owned_server("kv-0", &[]);
    assert_eq!(desired_of(&server), Some(current));
    fixture.write_desired(&serve("c", 1, second));
    server.wait_for_tag("v2");
}

#[test]
fn invalid_file_is_reported_and_changes_nothing() {
    let (fixture, first, second) = two_versions();
    let text = serde_json::to_string_pretty(&json!({ "facts": serve("a", 1, first) })).unwrap();
    fixture.write_desired_text(&format!("\u{feff}{}", text.replace('\n', "\r\n")));
    fixture.owned_server("kv-0", &[]).wait_for_tag("v1");

    let misspelled = json!({ "facts": { "owner": "a", "generation": 2, "version": second } }).to_string();
    let other_dataset = json!({ "other": serve("a", 2, second) }).to_string();
    let too_large = " ".repeat(5 << 20);
    for (text, logged) in [(misspelled, "missing field `serve`"), (other_dataset, "no entry"), (too_large, "4 MiB")] {
        fixture.write_desired_text(&text);
        let mut server = fixture.owned_server("kv-0", &[]);
        server.wait_for_tag("v1");
        assert_eq!(desired_of(&server), Some(serve("a", 1, first)));
        server.process.wait_for_log(logged);
    }
}

#[test]
fn request_needs_the_admin_token_and_a_valid_body() {
    let (fixture, first) = Fixture::with_first_version();
    let token = fixture.dir.path().join("token");
    fs::write(&token, "a-secret-of-24-characters\n").unwrap();
    let server = fixture.owned_server("kv-0", &["--admin-token-file", token.to_str().unwrap()]);
    let authorized = "Authorization: Bearer a-secret-of-24-characters\r\n";
    let body = json!(serve("a", 1, first)).to_string();
    let put = |path: &str, body: &str, headers: &str| http::request_with(&server.admin, "PUT", path, body, headers);

    assert_eq!(rejection(http::request(&server.admin, "PUT", DESIRED_PATH, &body)), (401, ErrorCode::Unauthorized));
    let wrong = "Authorization: Bearer another-secret-of-30-characters\r\n";
    assert_eq!(rejection(put(DESIRED_PATH, &body, wrong)), (401, ErrorCode::Unauthorized));
    let browser = format!("{authorized}Origin: https://example.com\r\n");
    assert_eq!(rejection(put(DESIRED_PATH, &body, &browser)), (403, ErrorCode::Forbidden));
    assert_eq!(rejection(put(DESIRED_PATH, "{}", authorized)), (400, ErrorCode::InvalidRequest));
    assert_eq!(rejection(put("/datasets/other/desired", &body, authorized)), (404, ErrorCode::UnknownDataset));
    let (_, status) = http::request_with(&server.admin, "GET", "/datasets/facts", "", authorized).unwrap();
    assert!(status.contains(r#""desired":null"#), "{status}");

    assert_eq!(put(DESIRED_PATH, &body, authorized).unwrap().0, 200);
}
