//! Tests S3 access from an EKS pod that has only its ServiceAccount (IRSA), with storage that uses a private CA.
//!
//! Credentials are requested only over HTTPS, which the servers in `store`'s own tests do not support. One loopback
//! server acts as both STS and the bucket, following
//! <https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRoleWithWebIdentity.html>.

use std::{
    collections::BTreeMap,
    env, fs,
    io::{self, BufRead as _, BufReader, Write as _},
    net::{TcpListener, TcpStream},
    process::Command,
    sync::Arc,
    thread,
};

use auth::{authority::Authority, tls::ServerCertFiles};
use jiff::{SignedDuration, Timestamp};
use store::Store;
use tempfile::TempDir;
use tokio_rustls::rustls::{ServerConfig, ServerConnection, StreamOwned};
use types::Name;
use url::Url;

const ROLE: &str = "arn:aws:iam::111122223333:role/dragnet";
const WEB_IDENTITY_TOKEN: &str = "ey.of-the-cluster";
const KEY: &str = "ASIAOFTHEPOD";
const TOKEN: &str = "session-of-the-pod";
const CONTENT: &str = "for the role only";

/// Starts a server that runs until the process exits, and returns its base URL.
fn serve(config: Arc<ServerConfig>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let base = format!("https://{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for connection in listener.incoming() {
            let config = Arc::clone(&config);
            thread::spawn(move || handle_connection(connection.unwrap(), config));
        }
    });
    base
}

/// Handles one request without a body.
fn handle_connection(connection: TcpStream, config: Arc<ServerConfig>) -> io::Result<()> {
    let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), connection);
    let mut head = Vec::new();
    for line in BufReader::new(&mut stream).lines() {
        let line = line?;
        if line.is_empty() {
            break;
        }
        head.push(line);
    }
    let (status, body) = respond(&head).map_or((403, String::new()), |body| (200, body));
    write!(
        stream,
        "HTTP/1.1 {status} -\r\nContent-Length: {}\r\nETag: \"one\"\r\nConnection: close\r\n\r\n{body}",
        body.len()
    )?;
    stream.conn.send_close_notify();
    stream.flush()
}

/// Returns the response body, or `None` to deny the request.
fn respond(head: &[String]) -> Option<String> {
    let url = Url::parse(&format!("https://127.0.0.1{}", head.first()?.split(' ').nth(1)?)).ok()?;
    if url.path() == "/bucket/dragnet/file" {
        let has = |words: String| head.iter().any(|line| line.contains(&words));
        let is_role = has(format!("Credential={KEY}/")) && has(format!("x-amz-security-token: {TOKEN}"));
        return is_role.then(|| CONTENT.to_owned());
    }
    let query: BTreeMap<String, String> = url.query_pairs().into_owned().collect();
    let expected =
        [("Action", "AssumeRoleWithWebIdentity"), ("RoleArn", ROLE), ("WebIdentityToken", WEB_IDENTITY_TOKEN)];
    let is_pod = expected.into_iter().all(|(name, value)| query.get(name).map(String::as_str) == Some(value));
    is_pod.then(|| {
        format!(
            "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
             <SessionToken>{TOKEN}</SessionToken><SecretAccessKey>secret</SecretAccessKey>\
             <Expiration>2099-01-01T00:00:00Z</Expiration><AccessKeyId>{KEY}</AccessKeyId>\
             </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
        )
    })
}

#[test]
fn pod_authenticates_with_its_web_identity() {
    let (dir, now) = (TempDir::new().unwrap(), Timestamp::now());
    let authority = Authority::new(Name::new("company").unwrap(), now).unwrap();
    let issued = authority.issue_host(&["127.0.0.1".to_owned()], now, SignedDuration::from_hours(24)).unwrap();
    issued.write(dir.path()).unwrap();
    let base = serve(ServerCertFiles::read(dir.path()).unwrap().config(&[]).unwrap());
    let token = dir.path().join("token");
    fs::write(&token, WEB_IDENTITY_TOKEN).unwrap();

    // A pod is configured through its environment, so run the test binary again with that environment.
    let mut pod = Command::new(env::current_exe().unwrap());
    pod.args(["--exact", "web_identity::child_process_reads_as_a_pod", "--ignored", "--nocapture"]).env_clear();
    pod.env("AWS_ROLE_ARN", ROLE).env("AWS_WEB_IDENTITY_TOKEN_FILE", &token).env("AWS_REGION", "eu-north-1");
    pod.env("AWS_CA_BUNDLE", dir.path().join("ca.crt"));
    // Point all endpoints at this server, so that even a client that falls back to node credentials stays local.
    pod.envs(["AWS_ENDPOINT", "AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT"].map(|name| (name, &base)));
    let output = pod.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && printed.contains("1 passed"), "{printed}");
}

#[tokio::test]
#[ignore = "started by the test above, with a pod's environment"]
async fn child_process_reads_as_a_pod() {
    assert_eq!(env::var("AWS_ROLE_ARN").as_deref(), Ok(ROLE), "without this environment, the client would contact AWS");
    assert_eq!(Store::open("s3://bucket/dragnet").unwrap().get("file").await.unwrap(), CONTENT);
}
