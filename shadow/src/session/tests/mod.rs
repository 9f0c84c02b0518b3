//! Tests of sessions in situations that are hard to produce with real servers: exact timing, chunking and limits.

mod transactions;

use std::fs;

use enrichment::{
    Lookup, Options,
    dark::{DarkReads, Sources},
};
use prometheus_client::{encoding::text::encode, registry::Registry};

use super::{
    login::{LOGIN_MARKER, WRONGPASS},
    replies::MAX_COMPARED_REPLY,
    reply_queue::MAX_BATCH_KEYS,
    requests::MAX_INSPECTED,
    state::{PROOF_LIFETIME, RENEWAL_AGE},
    *,
};
use crate::metrics::Metrics;

/// Returns the shared state for the given percentages. Nothing connects to the sources.
fn shared(percentages: &str) -> (Shared, DarkReads) {
    shared_with(percentages, Options::default())
}

fn shared_with(percentages: &str, options: Options) -> (Shared, DarkReads) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!("facts: {{{percentages}}}")).unwrap();
    let source: Source = "facts=redis://127.0.0.1:1".parse().unwrap();
    let sources = vec![Sources { current: None, candidate: source.clone() }];
    let dark_reads = DarkReads::new(file.path().to_owned(), sources, options).unwrap();
    (Shared::new(Arc::clone(dark_reads.get(&source.name).unwrap()), &source), dark_reads)
}

fn take(buffer: &mut Buffer) -> String {
    let text = String::from_utf8(buffer.as_slice().to_vec()).unwrap();
    buffer.clear();
    text
}

/// Sends bytes from the client and returns those that reach the current server.
fn request(session: &mut Session, text: &str, now: Instant) -> String {
    session.receive_requests(text.as_bytes(), now).unwrap();
    take(&mut session.to_server)
}

/// Sends bytes from the current server and returns those that reach the client. The candidate's values are `new`.
fn reply(session: &mut Session, text: &str, now: Instant) -> String {
    session.receive_replies(text.as_bytes(), now).unwrap();
    while let Some(keys) = session.replies.next_batch() {
        let results = vec![Lookup::Found { value: b"new".to_vec(), version: None }; keys.len()];
        session.replies.complete_batch(&results);
    }
    let text = String::from_utf8(session.replies.ready().to_vec()).unwrap();
    session.replies.consume(text.len());
    text
}

/// Returns a session with a proof of authorization: the current server has already answered its first read.
fn proven(shared: &Shared, now: Instant) -> Session<'_> {
    let mut session = Session::new(shared);
    assert_eq!(request(&mut session, "GET a\n", now), "GET a\n");
    assert_eq!(reply(&mut session, "$3\r\nold\r\n", now), "$3\r\nnew\r\n");
    session
}

#[test]
fn live_reads_skip_the_current_server_until_the_proof_expires() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = proven(&shared, now);
    assert_eq!(request(&mut session, "GET a\n", now + RENEWAL_AGE / 2), "");
    assert_eq!(request(&mut session, "GET a\n", now + PROOF_LIFETIME), "GET a\n");
    assert_eq!(reply(&mut session, "-NOPERM\r\n", now), "$3\r\nnew\r\n-NOPERM\r\n");
}

#[test]
fn renewal_does_not_delay_live_reads() {
    let ((shared, _), start) = (shared("live: 100"), Instant::now());
    for (verdict, next_sent) in [("$3\r\nold\r\n", ""), ("-NOPERM\r\n", "GET a\n")] {
        let (mut session, now) = (proven(&shared, start), start + RENEWAL_AGE);
        assert_eq!(request(&mut session, "GET a\nGET b\nPING\n", now), "GET a\nPING\n");
        assert_eq!(reply(&mut session, "", now), "$3\r\nnew\r\n$3\r\nnew\r\n");
        assert_eq!(reply(&mut session, &format!("{verdict}+PONG\r\n"), now), "+PONG\r\n");
        assert_eq!(request(&mut session, "GET a\n", now), next_sent);
    }
}

#[test]
fn proof_covers_one_command_and_ends_with_a_denial() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = proven(&shared, now);
    assert_eq!(request(&mut session, "MGET a\n", now), "MGET a\n");
    assert_eq!(reply(&mut session, "-NOPERM\r\n", now), "-NOPERM\r\n");
    assert_eq!(request(&mut session, "GET a\n", now), "GET a\n");
}

#[test]
fn large_live_values_are_requested_in_small_batches_and_charged_until_sent() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = proven(&shared, now);
    request(&mut session, &"GET a\n".repeat(1000), now);
    reply(&mut session, "", now);
    request(&mut session, &"GET large\n".repeat(1000), now);
    assert_eq!(session.replies.next_batch().unwrap().len(), MAX_BATCH_KEYS);

    session.replies.complete_batch(&vec![Lookup::Found { value: vec![0; 4 << 20], version: None }; MAX_BATCH_KEYS]);
    assert!(shared.budget.is_low() && session.replies.next_batch().is_none());
    session.replies.consume(session.replies.ready().len());
    assert!(!shared.budget.is_low());
    assert_eq!(session.replies.next_batch().unwrap().len(), 1);
}

#[test]
fn reply_from_before_a_change_is_no_proof() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    for change in ["AUTH a", "HELLO 3", "RESET", "SELECT 1", "MULTI", "CLIENT TRACKING on", "SUBSCRIBE a", "QUIT"] {
        let mut session = Session::new(&shared);
        request(&mut session, &format!("GET a\n{change}\n"), now);
        reply(&mut session, "$3\r\nold\r\n", now);
        assert_eq!(request(&mut session, "GET a\n", now), "GET a\n", "{change}");
    }
}

#[test]
fn every_read_of_a_named_user_reaches_the_current_server() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    for login in ["AUTH user pw", "HELLO 2 SETNAME x auth user pw", r#"HELLO 2 "AUTH\x00" user pw"#] {
        let mut session = Session::new(&shared);
        request(&mut session, &format!("{login}\nGET a\n"), now);
        assert_eq!(reply(&mut session, "*0\r\n$-1\r\n", now), "*0\r\n$3\r\nnew\r\n");
        assert_eq!(request(&mut session, "GET a\n", now), "GET a\n", "{login}");
    }
}

#[test]
fn failed_login_gets_one_error_whether_or_not_the_server_sends_it() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let wrongpass = str::from_utf8(WRONGPASS).unwrap();
    let marker_reply = format!("-ERR unknown command '{LOGIN_MARKER}'\r\n");
    for login in ["AUTH user wrong", "HELLO 3 AUTH user wrong"] {
        for sent_error in [wrongpass, ""] {
            let mut session = Session::new(&shared);
            assert!(request(&mut session, &format!("PING\n{login}\nGET a\nGET b\n"), now).contains(LOGIN_MARKER));
            let replies = format!("+PONG\r\n{sent_error}{marker_reply}-NOPERM\r\n$-1\r\n");
            assert_eq!(reply(&mut session, &replies, now), format!("+PONG\r\n{wrongpass}-NOPERM\r\n$3\r\nnew\r\n"));
            assert!(session.is_idle());
        }
    }
}

#[test]
fn login_needs_a_marker_only_if_other_output_may_be_pending() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = Session::new(&shared);
    assert_eq!(request(&mut session, "HELLO 3 AUTH user pw\n", now), "HELLO 3 AUTH user pw\n");
    reply(&mut session, "%0\r\n", now);
    // In RESP3, a push message may be pending at any time.
    assert!(request(&mut session, "AUTH user pw\n", now).contains(LOGIN_MARKER));
    assert_eq!(reply(&mut session, &format!("+OK\r\n-ERR unknown command '{LOGIN_MARKER}'\r\n"), now), "+OK\r\n");
}

#[test]
fn login_in_a_transaction_ends_the_use_of_the_candidate() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = Session::new(&shared);
    let requests = "MULTI\nAUTH user wrong\nEXEC\nGET a\nGET b\n";
    assert_eq!(request(&mut session, requests, now), requests);
    let replies = "+OK\r\n+QUEUED\r\n*1\r\n-NOPERM\r\n$-1\r\n";
    assert_eq!(reply(&mut session, replies, now), replies);
}

#[test]
fn live_reply_waits_for_the_end_of_a_push_message() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let mut session = proven(&shared, now);
    assert_eq!(reply(&mut session, ">1\r\n", now), ">1\r\n");
    request(&mut session, "GET a\n", now);
    assert_eq!(reply(&mut session, "", now), "");
    assert_eq!(reply(&mut session, "+a\r\n", now), "+a\r\n$3\r\nnew\r\n");
}

#[test]
fn result_does_not_depend_on_chunk_size() {
    let ((shared, _), now) = (shared("live: 100, compare: 100"), Instant::now());
    let requests = "*2\r\n$3\r\nGET\r\n$1\r\na\r\n\r\nPING\nSET a b\nMGET a b\n";
    let replies = format!("_\r\n>1\r\n+a\r\n+PONG\r\n-ERR unknown command '{REFUSED_WRITE}'\r\n*2\r\n_\r\n$0\r\n\r\n");
    for size in 1..replies.len() {
        let mut session = Session::new(&shared);
        let chunks = |text: &str| -> Vec<String> {
            text.as_bytes().chunks(size).map(|chunk| String::from_utf8_lossy(chunk).into_owned()).collect()
        };
        let sent: String = chunks(requests).iter().map(|chunk| request(&mut session, chunk, now)).collect();
        assert_eq!(sent, requests.replace("SET a b\n", &format!("*1\r\n$28\r\n{REFUSED_WRITE}\r\n")));
        let received: String = chunks(&replies).iter().map(|chunk| reply(&mut session, chunk, now)).collect();
        assert_eq!(
            received,
            "$3\r\nnew\r\n>1\r\n+a\r\n+PONG\r\n\
             -READONLY dragnet shadow refuses writes while the live percentage is above 0\r\n\
             *2\r\n$3\r\nnew\r\n$3\r\nnew\r\n"
        );
        assert!(session.is_idle());
    }
}

#[test]
fn undecodable_requests_do_not_reach_the_server_while_keys_are_live() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    for (malformed, sent) in [("SET \"a\"b 1\n", "\"\r\n"), ("*2\r\n+DEL\r\n+a\r\n", "*invalid\r\n")] {
        let mut session = Session::new(&shared);
        assert_eq!(request(&mut session, &format!("PING\n{malformed}DEL a\n"), now), format!("PING\n{sent}"));
        assert_eq!(request(&mut session, "DEL a\n", now), "");
    }
}

#[test]
fn blank_lines_are_forwarded_without_their_spaces() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    assert_eq!(request(&mut Session::new(&shared), "  \r\n\t\n*0\r\nPING\n", now), "\r\n\r\n*0\r\nPING\n");
}

#[test]
fn undecoded_connection_ends_when_keys_become_live() {
    let ((before, _), (after, _), now) = (shared("live: 0"), shared("live: 100"), Instant::now());
    let mut session = Session::new(&before);
    assert_eq!(request(&mut session, "GET \"a\"b\nDEL a\n", now), "GET \"a\"b\nDEL a\n");
    session.shared = &after;
    assert!(matches!(session.receive_requests(b"DEL a\n", now), Err(Error::UndecodedRequests)));
    assert!(session.to_server.is_empty());
}

#[test]
fn oversized_request_is_forwarded_before_it_is_complete() {
    let ((shared, _), now) = (shared("compare: 100"), Instant::now());
    let mut session = Session::new(&shared);
    let start = format!("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$500000000\r\n{}", "v".repeat(MAX_INSPECTED));
    assert_eq!(request(&mut session, &start, now).len(), start.len());
    assert!(session.wants_requests());
}

#[test]
fn reply_that_is_too_large_to_compare_is_forwarded_and_counted() {
    let ((shared, dark_reads), now) = (shared("compare: 100"), Instant::now());
    let mut session = Session::new(&shared);
    request(&mut session, "GET a\n", now);
    let value = format!("${MAX_COMPARED_REPLY}\r\n{}\r\n", "v".repeat(MAX_COMPARED_REPLY));
    assert!(reply(&mut session, &value, now) == value);
    assert_eq!(dark_reads.metrics().counts(&"facts".parse().unwrap()).dropped, 1);
}

#[test]
fn full_budget_drops_comparisons_without_stopping_the_client() {
    let ((shared, dark_reads), now) = (shared("compare: 100"), Instant::now());
    let _others = shared.budget.reserve(1 << 30);
    let mut session = Session::new(&shared);
    assert_eq!(request(&mut session, "GET a\nMGET b c\n", now), "GET a\nMGET b c\n");
    assert!(session.wants_requests());
    assert_eq!(dark_reads.metrics().counts(&"facts".parse().unwrap()).dropped, 3);
}

#[test]
fn full_budget_pauses_live_reads_until_they_are_answered() {
    let ((shared, _), now) = (shared("live: 100"), Instant::now());
    let _others = shared.budget.reserve(1 << 30);
    let mut session = proven(&shared, now);
    request(&mut session, "GET a\nGET b\n", now);
    assert!(!session.wants_requests());
    reply(&mut session, "", now);
    assert!(session.wants_requests());
}

#[test]
fn metrics_are_documented() {
    let (mut registry, mut scrape) = (Registry::with_prefix("dragnet"), String::new());
    Metrics::default().register(&mut registry);
    shared("compare: 1").1.metrics().register(&mut registry);
    encode(&mut scrape, &registry).unwrap();
    testkit::metrics::assert_documented("shadow", &scrape);
}
