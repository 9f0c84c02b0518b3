//! Tests for the Prometheus metrics.

use testkit::eventually;

use super::fixture::Server;

#[test]
fn reports_bytes_and_latency_by_command_and_batch() {
    let server = Server::with_1000_keys(&[]);
    let mut client = server.connect();
    let sent = "GET key:00042\r\nGET nothing\r\nSTRLEN key:00042\r\n";
    client.send(sent);
    let mut received = 0;
    for reply in ["$11\r\nvalue of 42\r\n", "$-1\r\n", ":11\r\n"] {
        assert_eq!(client.reply(), reply);
        received += reply.len();
    }
    client.expect("PING", "+PONG\r\n"); // ensures that earlier requests are counted
    let as_f64 = |bytes: usize| f64::from(u32::try_from(bytes).unwrap());
    eventually("the last batch is counted", || server.metric("dragnet_kv_batch_seconds_count") == 2.0);
    assert_eq!(server.metric("dragnet_kv_received_bytes_total"), as_f64(sent.len() + "PING\r\n".len()));
    assert_eq!(server.metric("dragnet_kv_sent_bytes_total"), as_f64(received + "+PONG\r\n".len()));
    for (command, count) in [("get", 2.0), ("strlen", 1.0), ("ping", 1.0)] {
        let metric = |name: &str| server.metric(&format!("dragnet_kv_request_seconds_{name}"));
        assert_eq!(metric(&format!("count{{command=\"{command}\"}}")), count);
        assert_eq!(metric(&format!("bucket{{le=\"+Inf\",command=\"{command}\"}}")), count);
        assert!(metric(&format!("sum{{command=\"{command}\"}}")) > 0.0);
    }
    assert!(server.metric("dragnet_kv_batch_seconds_sum") > 0.0);
    testkit::metrics::assert_documented("kv-server", &server.admin("GET", "/metrics", "").1);
}
