//! Tests which lines are forwarded and how they are packed.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::thread;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::filter::{Agent, Client, Filter, close_socket, output, program, received};

#[test]
fn unwanted_lines_are_dropped_and_the_rest_arrives_in_order() {
    let agent = Agent::new();
    let mut filter = Filter::start(&agent, &["--block", "debug.,tmp"]);
    let client = Client::for_filter(&mut filter);
    client.send("a:1|c|@0.5|#env:prod,x:y\ndebug.x:1|c\nb:2|ms\n");
    client.send("tmp:1|c\n_e{5,4}:title|text|#t:v\n_sc|db.up|0|m:all well");
    let expected = ["a:1|c|@0.5|#env:prod,x:y", "b:2|ms", "_e{5,4}:title|text|#t:v", "_sc|db.up|0|m:all well"];
    assert_eq!(agent.lines(4), expected);
    filter.wait_for_metric("lines_forwarded_total", 4); // counters are published after sending
    assert_eq!(filter.metric(r#"lines_dropped_total{rule="metric_blocklist"}"#), 2);
    assert_eq!(filter.metric(r#"prefix_hits_total{prefix="tmp"}"#), 1);
}

#[test]
fn accepts_a_statsd_filter_proxy_rs_configuration() {
    let agent = Agent::new();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("proxy-config-file.json");
    let config = format!(
        r#"{{"listen_host": "127.0.0.1", "listen_port": 0, "target_host": "127.0.0.1", "target_port": {},
            "metric_blocklist": ["prefix1", "prefix2"], "multi_thread": true}}"#,
        agent.address().port()
    );
    fs::write(&file, config).unwrap();
    let explained = program().args(["explain", "prefix2.x"]).env("PROXY_CONFIG_FILE", &file).output().unwrap();
    let explained = String::from_utf8(explained.stdout).unwrap();
    assert_eq!(explained, "prefix2.x: dropped by metric_blocklist, entry 2: \"prefix2\"\n");

    let mut filter = Filter::start_with(dir, &["--config", file.to_str().unwrap()]);
    for number in 0..50 {
        Client::for_filter(&mut filter).send(format!("prefix1.x:1|c\nkept{number}:1|c")); // many source ports reach all threads
    }
    let mut lines = agent.lines(50);
    lines.sort_unstable();
    lines.dedup();
    assert_eq!(lines.len(), 50);
}

#[test]
fn an_allow_list_forwards_nothing_else() {
    let agent = Agent::new();
    let config =
        "metric_allowlist: [app., web.]\nmetric_allowlist_regex: ['^db[0-9]+$']\nmetric_blocklist: [app.debug]\n";
    let port = agent.address().port();
    let config = format!("listen_port: 0\ntarget_host: 127.0.0.1\ntarget_port: {port}\n{config}");
    let mut filter = Filter::start_with_file("filter.yaml", &config, &[]);
    Client::for_filter(&mut filter).send("app.a:1|c\napp.debug:1|c\nother:1|c\ndb12:1|c\nweb.b:1|c");
    assert_eq!(agent.lines(3), ["app.a:1|c", "db12:1|c", "web.b:1|c"]);
    filter.wait_for_metric("lines_forwarded_total", 3);
    assert_eq!(filter.metric(r#"lines_dropped_total{rule="metric_allowlist"}"#), 1);
}

#[test]
fn regular_expression_drops_matching_lines() {
    let agent = Agent::new();
    let port = agent.address().port();
    let config = format!(
        "listen_port: 0\ntarget_host: 127.0.0.1\ntarget_port: {port}\nmetric_blocklist_regex: ['\\.p[0-9]+$']\n"
    );
    let mut filter = Filter::start_with_file("filter.yml", &config, &[]);
    Client::for_filter(&mut filter).send("a.p99:1|g\na.mean:1|g");
    assert_eq!(agent.lines(1), ["a.mean:1|g"]);
    filter.wait_for_metric("lines_forwarded_total", 1);
    assert_eq!(filter.metric(r#"lines_dropped_total{rule="metric_blocklist_regex"}"#), 1);
}

#[test]
fn packs_lines_up_to_the_datagram_limit() {
    let agent = Agent::new();
    let mut filter = Filter::start(&agent, &["--max-datagram-bytes", "50", "--pack-delay-us", "1000000"]);
    let client = Client::for_filter(&mut filter);
    filter.stop(); // queue all datagrams before it reads
    (10..40).for_each(|number| client.send(format!("m{number}:1|c")));
    filter.signal(Signal::SIGCONT);

    let datagrams: Vec<Vec<u8>> = (0..5).map(|_| agent.datagram()).collect();
    assert!(datagrams.iter().all(|datagram| datagram.len() <= 50));
    let lines: Vec<String> = datagrams
        .iter()
        .flat_map(|datagram| datagram.split(|byte| *byte == b'\n'))
        .map(|line| line.escape_ascii().to_string())
        .collect();
    assert_eq!(lines, (10..40).map(|number| format!("m{number}:1|c")).collect::<Vec<_>>());
}

#[test]
fn without_a_delay_each_datagram_is_forwarded_by_itself() {
    let agent = Agent::new();
    let mut filter = Filter::start(&agent, &["--pack-delay-us", "0", "--block", "no"]);
    let client = Client::for_filter(&mut filter);
    for datagram in ["a:1|c\nb:1|c", "no:1|c", "c:1|c"] {
        client.send(datagram);
    }
    assert_eq!((agent.datagram(), agent.datagram()), (b"a:1|c\nb:1|c".to_vec(), b"c:1|c".to_vec()));
}

#[test]
fn a_dry_run_forwards_everything_and_counts() {
    let agent = Agent::new();
    let mut filter = Filter::start(&agent, &["--block", "no", "--dry-run"]);
    Client::for_filter(&mut filter).send("a:1|c\nno:1|c");
    assert_eq!(agent.lines(2), ["a:1|c", "no:1|c"]);
    filter.wait_for_metric(r#"lines_would_drop_total{rule="metric_blocklist"}"#, 1);
    assert_eq!(filter.metric(r#"lines_dropped_total{rule="metric_blocklist"}"#), 0);
}

#[test]
fn listens_and_forwards_over_ipv6() {
    let agent = Agent::at("[::1]:0".parse().unwrap());
    let port = agent.address().port().to_string();
    let args = ["--listen-host", "::1", "--listen-port", "0", "--target-host", "::1", "--target-port", &port];
    let mut filter = Filter::start_with(tempfile::tempdir().unwrap(), &args);
    assert!(filter.address().is_ipv6());
    Client::for_filter(&mut filter).send("a:1|c");
    assert_eq!(agent.lines(1), ["a:1|c"]);
}

#[test]
fn listens_and_forwards_over_unix_sockets_and_cleans_up() {
    let dir = tempfile::tempdir().unwrap();
    let (ours, theirs) = (dir.path().join("in.sock"), dir.path().join("agent.sock"));
    close_socket(UnixDatagram::bind(&ours).unwrap(), &ours); // leaves a stale socket file
    let agent = UnixDatagram::bind(&theirs).unwrap();
    agent.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let args =
        ["--listen-socket", ours.to_str().unwrap(), "--target-socket", theirs.to_str().unwrap(), "--block", "no"];
    let mut filter = Filter::start_with(tempfile::tempdir().unwrap(), &args);
    assert_eq!(fs::metadata(&ours).unwrap().permissions().mode() & 0o777, 0o722);

    let client = UnixDatagram::unbound().unwrap();
    client.connect(&ours).unwrap();
    // Send far more than the socket queues hold. The client blocks while the agent reads, so nothing is lost.
    let sender = thread::spawn(move || {
        (0..1000).for_each(|number| _ = client.send(format!("m{number}:1|c\nno:1|c").as_bytes()).unwrap());
    });
    let mut lines = Vec::new();
    let mut buffer = [0; 9000];
    while lines.len() < 1000 {
        let length = received(|| agent.recv(&mut buffer)).unwrap();
        lines.extend(std::str::from_utf8(&buffer[..length]).unwrap().split('\n').map(str::to_owned));
    }
    sender.join().unwrap();
    assert_eq!(lines, (0..1000).map(|number| format!("m{number}:1|c")).collect::<Vec<_>>());

    filter.signal(Signal::SIGTERM);
    assert!(filter.wait_for_exit().success());
    assert!(!ours.exists());
}

#[test]
fn flushes_received_lines_on_shutdown() {
    let agent = Agent::new();
    let mut filter = Filter::start(&agent, &["--pack-delay-us", "1000000"]);
    let client = Client::for_filter(&mut filter);
    filter.stop();
    (0..200).for_each(|number| client.send(format!("m{number}:1|c")));
    filter.signal(Signal::SIGTERM);
    filter.signal(Signal::SIGCONT);
    assert_eq!(agent.lines(200).len(), 200);
    assert!(filter.wait_for_exit().success());
}

#[test]
fn explain_names_the_rule() {
    let output = output(&["explain", "debug.x", "--target-host", "x", "--target-port", "1", "--block", "a,debug."]);
    assert_eq!(
        String::from_utf8(output.stdout).unwrap(),
        "debug.x: dropped by metric_blocklist, entry 2: \"debug.\"\n"
    );
}
