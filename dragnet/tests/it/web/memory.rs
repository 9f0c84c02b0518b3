//! Tests the web server with the smallest memory budget, which every upload here exceeds by itself.

use std::{io::Write as _, net::TcpStream, thread};

use serde_json::json;

use super::{Client, Web};

const EXTRACT: &str = "/tenants/red/reports/extract";
const CHECK: &str = "/tenants/red/rules/check";

fn start() -> Web {
    Web::start_in(vec![("DRAGNET_MEMORY_BUDGET", "32MiB")], |_| ())
}

/// Sends the start of a request whose body has `length` bytes, and never sends the rest.
fn stall(client: &Client, path: &str, content_type: &str, length: usize) -> TcpStream {
    let mut stream = TcpStream::connect(client.url.trim_start_matches("http://")).unwrap();
    write!(stream, "POST /api/v1{path} HTTP/1.1\r\nHost: localhost\r\n").unwrap();
    for (name, value) in &client.headers {
        write!(stream, "{name}: {}\r\n", value.to_str().unwrap()).unwrap();
    }
    write!(stream, "Content-Type: {content_type}\r\nContent-Length: {length}\r\n\r\n{{").unwrap();
    stream
}

#[test]
fn large_uploads_take_turns_and_stalled_clients_delay_none() {
    let web = start();
    let anonymous = web.anonymous();
    let slow = web.login("admin", Some("red"));
    let _stalled = [&anonymous, &slow].map(|client| {
        let upload = stall(client, EXTRACT, "application/octet-stream", 60 << 20);
        [upload, stall(client, CHECK, "application/json", 100 << 20)]
    });

    let text = format!("{}relay[.]moth[.]example", " ".repeat(300 << 10));
    let users = ["ann", "bob", "eve"].map(|user| anonymous.log_in(&web.link(&["--user", user, "--role", "analyst"])));
    thread::scope(|scope| {
        for user in users.iter().cycle().take(12) {
            scope.spawn(|| {
                // A slow machine may not serve all of them within the time for which they wait.
                let mut replies = std::iter::repeat_with(|| user.upload(EXTRACT, &text)).take(4);
                let reply = replies.find(|reply| reply.header("retry-after").is_empty()).expect("always refused");
                assert_eq!(reply.ok()["indicators"][0]["value"], "relay.moth.example");
            });
        }
    });
}

#[test]
fn bodies_and_responses_larger_than_the_buffers_arrive_whole() {
    let web = start();
    let analyst = web.login("analyst", Some("red"));
    let text = format!("rule a {{ condition: true }}\n/*{}*/", " ".repeat(5 << 20));
    let imported = analyst.upload("/tenants/red/rules/import?name=a.yar", &text).ok();
    assert!(imported["text"] == text.as_str());
    let checked = analyst.post(CHECK, &json!({"sources": [{"path": "a.yar", "text": text}]})).ok();
    assert_eq!([&checked["ok"], &checked["rules"]], [&json!(true), &json!(1)]);

    let values = format!("{{\"sources\":[{}0]}}", "0,".repeat(1_000_000));
    let refused = analyst.send(reqwest::Method::POST, CHECK, "application/json", values);
    assert!(refused.error(413).contains("more than 1000000 values"));
}
