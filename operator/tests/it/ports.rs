//! Checks the port table of `docs/reference/network-security.md` against real processes, for all ports except the
//! members' gRPC port.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    path::{Path, PathBuf},
    process::Command,
    sync::Arc,
};

use auth::{authority::Authority, credentials::Credentials, identity::Role, tls};
use jiff::{SignedDuration, Timestamp};
use testcluster::ApiServer;
use testkit::{Process, TIMEOUT, eventually, free_port, workspace_program};
use tokio_rustls::rustls::{ClientConfig, ClientConnection, StreamOwned, pki_types::ServerName};

use crate::process::{Operator, install_crds};

const METRICS: &str = "a-token-for-metrics";
const ADMIN: &str = "a-token-of-the-operator";
/// Password of the dataset's user `ada`.
const PASSWORD: &str = "a-password-for-lookups";

/// The clients that a port serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Audience {
    Anyone,
    /// Scrapers with the token if the chart's `metrics` is set, otherwise anyone.
    Scrapers,
    /// Only the operator has the token.
    Operator,
    /// Authenticated users if the dataset's `access` is set, otherwise anyone.
    Users,
    /// Anyone, but only over TLS.
    OverTls,
}

impl Audience {
    fn description(self) -> &'static str {
        match self {
            Self::Anyone => "any client",
            Self::Scrapers => {
                "any client; the chart's `metrics.tokenSecret` requires a token, and `metrics.tls` requires TLS"
            }
            Self::Operator => "the operator, with a separate token for each dataset",
            Self::Users => {
                "clients that authenticate as the BatchDataset's `spec.access` requires; without it, any client"
            }
            Self::OverTls => "any client, over TLS; it reports only whether a resource is valid",
        }
    }
}

/// Port, program, requests and allowed clients.
const TABLE: &[(u16, &str, &[&str], Audience)] = &[
    (8080, "operator", &["GET /healthz", "GET /readyz"], Audience::Anyone),
    (8080, "operator", &["GET /metrics"], Audience::Scrapers),
    (7690, "member", &["GET /healthz", "GET /readyz"], Audience::Anyone),
    (7690, "member", &["GET /metrics"], Audience::Scrapers),
    (7691, "scan worker", &["GET /healthz", "GET /readyz"], Audience::Anyone),
    (7691, "scan worker", &["GET /metrics"], Audience::Scrapers),
    (9121, "key-value server", &["GET /healthz", "GET /readyz"], Audience::Anyone),
    (9121, "key-value server", &["GET /metrics"], Audience::Scrapers),
    (
        9121,
        "key-value server",
        &[
            "GET /datasets",
            "GET /datasets/known",
            "POST /datasets/known/switch",
            "POST /datasets/known/rollback",
            "POST /datasets/known/manage",
            "PUT /topology",
        ],
        Audience::Operator,
    ),
    (6379, "key-value server", &["GET key", "SCAN 0"], Audience::Users),
    (9443, "operator", &["POST /validate-yararuleset"], Audience::OverTls),
];

#[test]
fn documentation_has_the_port_table() {
    let rows = TABLE.iter().map(|(port, documented_port, requests, audience)| {
        let requests: Vec<_> = requests.iter().map(|request| format!("`{request}`")).collect();
        format!("| {port} | {documented_port} | {} | {} |\n", requests.join(", "), audience.description())
    });
    let table: String = rows.collect();
    let page = std::fs::read_to_string(testkit::package_path("../docs/reference/network-security.md")).unwrap();
    assert!(page.contains(&table), "docs/reference/network-security.md lacks this table:\n{table}");
}

fn start(name: &str, arguments: &[String], variables: &[(&str, &str)]) -> Process {
    Process::spawn(Command::new(workspace_program(name)).args(arguments).envs(variables.iter().copied()))
}

struct Caller {
    name: String,
    /// Client certificate to present on request.
    certificate: Option<PathBuf>,
    token: Option<&'static str>,
}

/// Returns the test clients: anonymous, with a valid or a wrong token, each role, another tenant, and invalid
/// certificates.
fn callers(dir: &Path) -> Vec<Caller> {
    let now = Timestamp::now();
    let day = SignedDuration::from_hours(24);
    let [ours, others] =
        ["main.red", "main.blue"].map(|domain| Authority::new(domain.parse().unwrap(), now - 9 * day).unwrap());
    let issue = |name: &str, authority: &Authority, audience: &str, started: Timestamp| {
        let certificate = dir.join(name);
        authority.issue(&audience.parse().unwrap(), started, day).unwrap().write(&certificate).unwrap();
        Caller { name: name.to_owned(), certificate: Some(certificate), token: None }
    };
    let roles = Role::ALL.map(|role| issue(role.as_str(), &ours, &format!("spiffe://main.red/ns/red/{role}/x"), now));
    let with = |name: &str, token| Caller { name: name.to_owned(), certificate: None, token };
    let mut all = vec![
        with("anonymous", None),
        with("a guess", Some("a-token-for-nothing")),
        with("metrics", Some(METRICS)),
        with("the operator", Some(ADMIN)),
        with("a user of the dataset", Some(PASSWORD)),
        issue("another tenant", &ours, "spiffe://main.red/ns/blue/admin/x", now),
        issue("expired", &ours, "spiffe://main.red/admin/x", now - 3 * day),
        issue("foreign", &others, "spiffe://main.red/admin/x", now),
    ];
    all.extend(roles);
    all
}

/// Returns the status of a request, over TLS if `authorities` is set, or `None` without a response.
fn http_status(port: u16, request: &str, caller: &Caller, authorities: Option<&Path>) -> Option<u16> {
    let token = caller.token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
    let text = format!("{request} HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\nConnection: close\r\n{token}\r\n");
    exchange(port, &text, caller, authorities)?.split(' ').nth(1)?.parse().ok()
}

/// Returns whether a key-value server accepts a command from a client that sends its token as ada's password.
fn accepts_command(port: u16, command: &str, caller: &Caller, authorities: Option<&Path>) -> bool {
    let login = caller.token.map(|token| format!("AUTH ada {token}\r\n")).unwrap_or_default();
    let response = exchange(port, &format!("{login}{command}\r\nQUIT\r\n"), caller, authorities);
    response.is_some_and(|response| response.ends_with("+OK\r\n") && !response.contains("-NOAUTH"))
}

/// Sends `text` and returns everything received until the connection closes.
fn exchange(port: u16, text: &str, caller: &Caller, authorities: Option<&Path>) -> Option<String> {
    let stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut response = Vec::new();
    match authorities {
        None => {
            let mut stream = stream;
            stream.write_all(text.as_bytes()).ok()?;
            stream.read_to_end(&mut response).ok()?;
        }
        Some(authorities) => {
            let mut config: ClientConfig = Arc::unwrap_or_clone(match &caller.certificate {
                Some(own) => {
                    std::fs::copy(authorities, own.join("ca.crt")).unwrap();
                    Credentials::read(own).unwrap().client_config()
                }
                None => tls::client_config(authorities).unwrap(),
            });
            config.alpn_protocols.clear();
            let name = ServerName::try_from("metrics.dragnet").unwrap();
            let mut stream = StreamOwned::new(ClientConnection::new(Arc::new(config), name).unwrap(), stream);
            stream.write_all(text.as_bytes()).ok()?;
            drop(stream.read_to_end(&mut response)); // Some servers close without a TLS close_notify.
        }
    }
    Some(String::from_utf8_lossy(&response).into_owned())
}

#[test]
#[ignore = "needs an API server; run by `make e2e`"]
fn each_port_serves_the_documented_clients() {
    let Some(server) = ApiServer::start_or_skip() else { return };
    install_crds(&server.kubectl());
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    let path = |name: &str| at(name).to_str().unwrap().to_owned();
    std::fs::write(at("metrics"), METRICS).unwrap();
    std::fs::write(at("admin"), ADMIN).unwrap();
    std::fs::create_dir(at("users")).unwrap();
    std::fs::write(at("users/ada"), PASSWORD).unwrap();
    let authority = Authority::new("dragnet".parse().unwrap(), Timestamp::now()).unwrap();
    let host = authority.issue_host(&["metrics.dragnet".to_owned()], Timestamp::now(), SignedDuration::from_hours(1));
    // As in pods, no client certificate is requested.
    host.unwrap().write_without_ca(&at("tls")).unwrap();
    std::fs::write(at("ca.crt"), authority.certificates()).unwrap();

    // First with the defaults, then with the chart's `metrics` and a dataset's `access`.
    for is_secured in [false, true] {
        let (token, tls, own) = (path("metrics"), path("tls"), path("own"));
        let guard = |tls| [("DRAGNET_METRICS_TOKEN_FILE", token.as_str()), ("DRAGNET_METRICS_TLS", tls)];
        let (pod_env, operator_env) = (guard(tls.as_str()), guard(own.as_str()));
        let (pod_env, operator_env) = if is_secured { (&pod_env[..], &operator_env[..]) } else { (&[][..], &[][..]) };
        let users = path("users");
        let access = [("DRAGNET_KV_USERS", users.as_str()), ("DRAGNET_KV_TLS", tls.as_str())];
        let server_env = [pod_env, if is_secured { &access[..] } else { &[][..] }].concat();
        let ports: [u16; 6] = std::array::from_fn(|_| free_port());
        let [grpc, member, worker, redis, admin, webhook] = ports;
        let local = |port: u16| format!("127.0.0.1:{port}");
        let state = format!("state-{is_secured}");
        let listen = local(webhook);
        let webhook_env = [
            ("DRAGNET_WEBHOOK", "mounted"),
            ("DRAGNET_WEBHOOK_LISTEN", listen.as_str()),
            ("DRAGNET_WEBHOOK_CERTIFICATES", tls.as_str()),
        ];
        let operator_env = [operator_env, &webhook_env[..]].concat();
        let operator = Operator::start(&server, &format!("guarded-{is_secured}"), &operator_env);
        let _programs = [
            start(
                "orchestrator",
                &[
                    format!("--dir={}", path(&state)),
                    format!("--listen={}", local(grpc)),
                    format!("--storage=file://{}", path("objects")),
                    format!("--http-listen={}", local(member)),
                    "--bootstrap".to_owned(),
                ],
                pod_env,
            ),
            start(
                "scan-worker",
                &[
                    format!("--orchestrators={}", local(grpc)),
                    format!("--metrics-listen={}", local(worker)),
                    "--scanners=1".to_owned(),
                ],
                pod_env,
            ),
            start(
                "kv-server",
                &[
                    format!("--dataset=file://{},name=known", path("versions")),
                    format!("--data-dir={}", path(&format!("kv-{state}"))),
                    format!("--listen={}", local(redis)),
                    format!("--admin-listen={}", local(admin)),
                    format!("--admin-token-file={}", path("admin")),
                ],
                &server_env,
            ),
        ];
        let port = |documented_port: u16| match documented_port {
            8080 => operator.port(),
            7690 => member,
            7691 => worker,
            9121 => admin,
            6379 => redis,
            9443 => webhook,
            other => panic!("no program listens on {other}"),
        };
        let callers = callers(&at(&format!("callers-{is_secured}")));
        let (anonymous, trusted) = (&callers[0], at("ca.crt"));
        // The key-value server binds both ports before it responds on either.
        for (documented_port, _, _, audience) in TABLE.iter().filter(|row| row.3 != Audience::Users) {
            let authorities = (*audience == Audience::OverTls).then_some(trusted.as_path());
            let responses = || http_status(port(*documented_port), "GET /healthz", anonymous, authorities);
            eventually("the port responds", responses);
        }
        for (documented_port, program, requests, audience) in TABLE {
            let uses_tls = match audience {
                Audience::Anyone | Audience::Operator => false,
                // Connect to the operator's port without TLS. Its certificate comes from the operator's own CA, which
                // is stored only in a Secret.
                Audience::Scrapers => is_secured && *documented_port != 8080,
                Audience::Users => is_secured,
                Audience::OverTls => true,
            };
            for (request, caller) in
                requests.iter().flat_map(|request| callers.iter().map(move |caller| (request, caller)))
            {
                let is_allowed = |authorities: Option<&Path>| {
                    if *audience == Audience::Users {
                        accepts_command(port(*documented_port), request, caller, authorities)
                    } else {
                        http_status(port(*documented_port), request, caller, authorities)
                            .is_some_and(|status| !matches!(status, 401 | 403))
                    }
                };
                let expected = match audience {
                    Audience::Anyone | Audience::OverTls => true,
                    Audience::Users => !is_secured || caller.token == Some(PASSWORD),
                    Audience::Scrapers if !is_secured => true,
                    // The test connects to the operator's port without TLS, so every metrics request must be rejected.
                    // Only the port from which the operator reads error counts serves metrics without TLS.
                    Audience::Scrapers if *documented_port == 8080 => false,
                    Audience::Scrapers => {
                        caller.token == Some(METRICS) || (*documented_port == 9121 && caller.token == Some(ADMIN))
                    }
                    Audience::Operator => caller.token == Some(ADMIN),
                };
                let case = format!(
                    "{} calls the {program} at {documented_port}, secured: {is_secured}: {request}",
                    caller.name
                );
                assert_eq!(is_allowed(uses_tls.then_some(trusted.as_path())), expected, "{case}");
                if uses_tls && matches!(audience, Audience::Users | Audience::OverTls) {
                    assert!(!is_allowed(None), "without TLS: {case}");
                }
            }
        }
        // An empty body is an invalid review, and the webhook has no other route.
        for (request, status) in [("POST /validate-yararuleset", 400), ("GET /metrics", 404)] {
            assert_eq!(http_status(webhook, request, anonymous, Some(trusted.as_path())), Some(status), "{request}");
        }
    }
}
