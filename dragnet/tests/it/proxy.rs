//! Tests that feeds, alerts and OpenID Connect logins go through Tinyproxy. All servers are on loopback.

use std::{fs, process::Command};

use serde_json::json;
use testkit::Tinyproxy;

use crate::{
    alerts::receiver::Receiver,
    cluster::{eventually, stderr, stdout},
    feeds::server::{Server, TOKEN},
    web::{
        Web,
        provider::{CLIENT_ID, CLIENT_SECRET, Provider},
    },
};

const PASSWORD: &str = "proxyPassword7c1e";
const API_KEY: &str = "api-key-93b0d2";
const RULE: &str = "rule a { condition: filesize > 0 }";

struct Fixture {
    web: Web,
    proxy: Tinyproxy,
    feeds: Server,
    provider: Provider,
}

impl Fixture {
    fn start() -> Self {
        let (proxy, feeds, provider) = (Tinyproxy::start(Some(("ann", PASSWORD))), Server::start(), Provider::start());
        let oidc = json!({
            "issuer": provider.issuer, "client_id": CLIENT_ID, "client_secret_file": "client-secret",
            "grants": [{"email": "ada@example.com", "role": "analyst", "tenant": "red"}]
        });
        let url: &str = proxy.url().leak();
        let env = vec![
            ("DRAGNET_PROXY", url),
            ("DRAGNET_PROXY_CREDENTIALS", "."),
            // No feed has a CA of its own, so the feed server stands for a proxy that inspects TLS.
            ("DRAGNET_PROXY_CA_FILE", "proxy-ca.pem"),
            // Requests to this name would otherwise be direct.
            ("DRAGNET_PROXY_TRUSTED_HOSTS", "localhost"),
            ("DRAGNET_WEB_OIDC_CONFIG", "oidc.yaml"),
        ];
        let web = Web::start_in(env, |dir| {
            let write = |name: &str, text: &str| fs::write(dir.join(name), text).unwrap();
            write("username", "ann\n");
            write("password", &format!("{PASSWORD}\n"));
            write("proxy-ca.pem", &feeds.ca_pem);
            write("oidc.yaml", &oidc.to_string());
            write("client-secret", CLIENT_SECRET);
            write("token", TOKEN);
        });
        Self { web, proxy, feeds, provider }
    }

    /// Runs a command in the test directory, checks its exit code and that it shows no secret, and returns its output.
    #[track_caller]
    fn run(&self, line: &str, exit_code: i32) -> String {
        let output = self.web.cluster.command(line).env("API_KEY", API_KEY).output().unwrap();
        let text = stdout(&output) + &stderr(&output);
        assert_eq!(output.status.code(), Some(exit_code), "{line}: {text}");
        assert!(!text.contains(PASSWORD) && !text.contains(API_KEY), "{line}: {text}");
        text
    }

    /// Returns the number of the proxy's request lines that start with `prefix`.
    fn proxied(&self, prefix: &str) -> usize {
        self.proxy.requests().iter().filter(|line| line.starts_with(prefix)).count()
    }
}

#[test]
fn feeds_alerts_and_logins_use_the_proxy() {
    let fixture = Fixture::start();
    feeds_are_fetched(&fixture);
    redirect_to_an_internal_address_is_refused(&fixture);
    alert_carries_its_secret_header(&fixture);
    only_a_verified_address_logs_in(&fixture);

    let mut grep = Command::new("grep");
    let search = grep.args(["-rlF", "-e", PASSWORD, "-e", API_KEY]).arg(fixture.web.cluster.data()).output().unwrap();
    assert_eq!(stdout(&search), "", "a secret is in a log or in the state");
}

fn feeds_are_fetched(fixture: &Fixture) {
    let server = &fixture.feeds;
    let tunnel = format!("CONNECT localhost:{} ", server.port);
    for (name, source, revision) in [
        ("vendor", format!("--url {}", server.url("files/a.yar")), server.publish("a.yar", RULE.as_bytes())),
        ("team", format!("--git {}", server.url("rules.git")), server.commit(&[("a.yar", RULE)])),
    ] {
        let before = fixture.proxied(&tunnel);
        fixture.run(&format!("feeds add {name} {source} --token-file token"), 0);
        assert_eq!(fixture.web.cluster.objects(&["feeds", "show", name])[0]["applied"]["revision"], revision);
        assert!(fixture.proxied(&tunnel) > before, "{name}: {:?}", fixture.proxy.requests());
    }
}

fn redirect_to_an_internal_address_is_refused(fixture: &Fixture) {
    let other = Receiver::start();
    let target = other.origin().replace("http:", "https:");
    let url = fixture.feeds.url(&format!("to/{target}/a.yar"));
    let error = fixture.run(&format!("feeds add moved --url {url} --token-file token"), 1);
    assert!(error.contains("refused to follow a redirect") && error.contains("not a public address"), "{error}");
    assert_eq!(fixture.proxied("CONNECT 127.0.0.1:"), 0);
}

fn alert_carries_its_secret_header(fixture: &Fixture) {
    let receiver = Receiver::start();
    let url = format!("{}/hook", receiver.origin().replace("127.0.0.1", "localhost"));
    fixture.run(&format!("alerts add hook --url {url} --header-env X-Api-Key=API_KEY"), 0);
    fixture.run("alerts test hook", 0);
    let request = receiver.requests("/hook").remove(0);
    assert_eq!([request.header("x-api-key"), request.header("proxy-authorization")], [API_KEY, ""]);
    assert_eq!(fixture.proxied(&format!("POST {url} ")), 1);
    assert!(fixture.run("alerts show hook", 0).contains("x-api-key"));
    assert!(fixture.run("alerts show hook --json", 0).contains(r#""header_names":["x-api-key"]"#));
}

fn only_a_verified_address_logs_in(fixture: &Fixture) {
    let Fixture { web, provider, .. } = fixture;
    let log_in = |email: &str, is_verified: bool| {
        provider.log_in(&web.anonymous(), json!({"sub": "1", "email": email, "email_verified": is_verified}))
    };
    assert_eq!(log_in("ada@example.com", false).err().as_deref(), Some("/login?error=unverified_email"));
    let ada = log_in("ada@example.com", true).unwrap();
    assert_eq!(fixture.proxied(&format!("POST {}/token ", provider.issuer)), 2);
    let created = ada.post("/tenants/red/tokens", &json!({"name": "script"})).ok();
    let token = web.with_token(created["secret"].as_str().unwrap());
    token.get("/session").ok();

    // A login that no grant matches suspends the user's tokens, although the new address changes the user's name.
    assert_eq!(log_in("ada@example.org", true).err().as_deref(), Some("/login?error=no_role"));
    eventually("the token is suspended", || token.get("/session").status == 401);
    fixture.run(&format!("user remove {}", created["token"]["owner"].as_str().unwrap()), 0);
    assert_eq!(log_in("Ada@example.com", true).err().as_deref(), Some("/login?error=removed"));
}
