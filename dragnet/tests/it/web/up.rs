//! Tests the web server as a part of `dragnet up`.

use std::{
    fs,
    net::{TcpListener, TcpStream},
    thread,
};

use serde_json::json;

use super::{Web, login::tenants, summary};
use crate::{
    cluster::{Cluster, eventually, processes_using},
    router::start_site,
};

#[test]
fn busy_port_is_avoided_and_sessions_survive_a_restart() {
    let busy = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = busy.local_addr().unwrap().port().to_string();
    let mut web = Web::of(Cluster::start_with(&["--orchestrators", "1", "--web-port", &port]));
    assert!(web.cluster.up_output().contains(&format!("not on port {port}")), "{}", web.cluster.up_output());
    let link = summary(&web.cluster)["login"].as_str().unwrap().to_owned();
    let admin = web.anonymous().log_in(&link);

    // An event stream ends cleanly, and does not hold up the shutdown.
    let events = admin.events("/tenants/default/hunts/events");
    assert!(web.cluster.stop().success());
    events.for_each(drop);
    assert!(!fs::read_to_string(web.cluster.data().join("logs/web.log")).unwrap().contains("timed out"));

    web.cluster.up(&["--web-port", web.url.rsplit_once(':').unwrap().1]);
    admin.get("/tenants/default/corpora").ok();
    assert!(web.anonymous().open_link(&link).error(401).contains("already used"));
}

#[test]
fn public_server_waits_for_its_port_and_excluded_directories_stay_unread() {
    let mut cluster = Cluster::unstarted(testkit::free_ports(4));
    let web_port = cluster.port + 3;
    let busy = TcpListener::bind(("127.0.0.1", web_port)).unwrap();
    let secrets = cluster.write_dir("secrets", &[("client-secret", "secret")]);
    cluster.env = vec![("DRAGNET_WEB_PUBLIC_URL", "https://dragnet.example"), ("DRAGNET_EXCLUDE_DIR", "other,secrets")];
    let log = cluster.data().join("logs/web.log");
    let release = thread::spawn(move || {
        eventually("the server finds its port busy", || {
            fs::read_to_string(&log).is_ok_and(|text| text.contains("failed to listen"))
        });
        drop(busy);
    });
    let flags = format!("--port {} --web-port {web_port} --scanners 1 --orchestrators 1", cluster.port);
    cluster.up(&flags.split(' ').collect::<Vec<_>>());
    release.join().unwrap();

    eventually("the server listens", || TcpStream::connect(("127.0.0.1", web_port)).is_ok());
    assert!(!cluster.up_output().contains("not on port"), "{}", cluster.up_output());
    eventually("links have the public URL", || {
        cluster.run("web login --dir data").stdout.starts_with(b"https://dragnet.example/login#")
    });
    cluster.ok(&["corpus", "add", "secrets", secrets.to_str().unwrap()]);
    eventually("the listing is refused", || cluster.ok(&["corpus", "list", "--json"]).contains("Dragnet's own state"));

    for (name, dir, reason) in [
        ("below", "secrets/below", "is excluded from every corpus"),
        ("logs", "data/logs/below", "is excluded from every corpus"),
        ("raft", "data/orchestrator-1", "Dragnet's own state"),
    ] {
        cluster.ok(&["corpus", "add", name, cluster.write_dir(dir, &[]).to_str().unwrap()]);
        eventually(&format!("{dir} is refused"), || cluster.ok(&["corpus", "show", name, "--json"]).contains(reason));
    }
    cluster.ok(&["corpus", "add", "own", cluster.write_dir("data/samples", &[("a", "hay")]).to_str().unwrap()]);
    eventually("a corpus in the data directory is listed", || {
        cluster.objects(&["corpus", "show", "own"])[0]["files"] == 1
    });
}

#[test]
fn web_server_leaves_an_orchestrator_its_port() {
    // The web server tries the 9 following ports.
    let mut cluster = Cluster::unstarted(testkit::free_ports(10));
    let port = cluster.port.to_string();
    cluster.up(&["--port", &port, "--web-port", &port, "--scanners", "1", "--orchestrators", "1"]);
    let warning = format!("not on port {port}, which the cluster itself needs");
    assert!(cluster.up_output().contains(&warning), "{}", cluster.up_output());
    assert_eq!(summary(&cluster)["web"], format!("http://127.0.0.1:{}", cluster.port + 1));
}

#[test]
fn cluster_runs_without_the_web_server() {
    let mut cluster = Cluster::start_in(&["--orchestrators", "1", "--web-port", "0"], |dir| {
        fs::create_dir_all(dir.join("data/web")).unwrap();
        fs::write(dir.join("data/web/key"), "short").unwrap();
    });
    let output = cluster.up_output();
    assert!(output.contains("continuing without the web UI") && output.contains("fewer than 32 bytes"), "{output}");
    cluster.ok(&["status"]);
    assert!(cluster.stop().success());

    let tls = cluster.write_dir("tls", &[("tls.key", "secret")]);
    cluster.env = vec![("DRAGNET_WEB_TLS", "tls")];
    cluster.up(&["--no-web"]);
    assert!(summary(&cluster)["web"].is_null() && !cluster.up_output().contains("warning"));
    assert!(processes_using(&cluster.data().join("web/key")).is_empty());

    // The directories with keys cannot be scanned, and so cannot be read through findings.
    cluster.ok(&["corpus", "add", "key", cluster.data().join("web").to_str().unwrap()]);
    cluster.ok(&["corpus", "add", "tls", tls.to_str().unwrap()]);
    eventually("both listings are refused", || {
        cluster.ok(&["corpus", "list", "--json"]).lines().filter(|line| line.contains("Dragnet's own state")).count()
            == 2
    });
}

#[test]
fn site_serves_users_through_its_router() {
    let web = Web::of(start_site());
    let corpus = json!({"url": web.cluster.write_dir("samples", &[])});
    for (tenant, cell) in [("red", "a"), ("blue", "b")] {
        web.cluster.ok(&["tenant", "pin", tenant, cell]);
        let path = format!("/tenants/{tenant}/corpora/samples");
        web.login("viewer", Some(tenant)).put(&path, &corpus).error(403);
        web.login("curator", Some(tenant)).put(&path, &corpus).ok();
    }
    assert_eq!(tenants(&web.admin()), ["blue", "default", "red"]);
    let audit = web.admin().get("/tenants/blue/audit").text();
    assert!(audit.contains("/ns/blue/curator/curator via account "), "{audit}");
}
