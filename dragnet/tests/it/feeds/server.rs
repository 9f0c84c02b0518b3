//! An HTTPS server for feeds. It requires [`TOKEN`] in one place: the usual authentication, the header `Auth-Key` or
//! the query `?key=`. It serves these paths:
//!
//! - `/rules.git`: a repository, through `git http-backend`
//! - `/files/NAME`: a file, with an ETag
//! - `/unsized/NAME`: a file, without a length
//! - `/to/LOCATION`: a redirect
//! - `/stall`: no response

use std::{
    collections::BTreeMap,
    fs,
    io::{self, BufRead as _, BufReader, Read, Write as _},
    net::{TcpListener, TcpStream},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{Arc, Mutex},
    thread,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use tempfile::TempDir;
use tokio_rustls::rustls::{
    ServerConfig, ServerConnection, StreamOwned, crypto::aws_lc_rs, pki_types::PrivatePkcs8KeyDer,
};
use types::Digest;

pub(crate) const TOKEN: &str = "feed-token-5f1c9a";

/// A server whose threads end with the test process.
pub(crate) struct Server {
    dir: TempDir,
    pub(crate) port: u16,
    pub(crate) ca_pem: String,
    log: Arc<Mutex<Vec<String>>>,
    fault: Arc<Mutex<Option<Fault>>>,
}

/// A failure of every request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// The connection is closed without a response.
    Close,
    /// A response with a commit's files is cut short.
    TruncatePack,
    /// No response is sent.
    Stall,
}

struct Request {
    method: String,
    target: String,
    /// Keyed by lower-case name.
    headers: BTreeMap<String, String>,
    body: Vec<u8>,
}

impl Server {
    pub(crate) fn start() -> Self {
        Self::start_as("localhost", false)
    }

    /// Starts an HTTP proxy that answers for `host` itself. It needs no token, and every repository there is this
    /// server's.
    pub(super) fn start_as_proxy(host: &str) -> Self {
        Self::start_as(host, true)
    }

    fn start_as(host: &str, is_proxy: bool) -> Self {
        let identity = rcgen::generate_simple_self_signed([host.to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(identity.signing_key.serialize_der());
        let config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let config = Arc::new(config.with_single_cert(vec![identity.cert.der().clone()], key.into()).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (dir, port) = (tempfile::tempdir().unwrap(), listener.local_addr().unwrap().port());
        let server = Self { dir, port, ca_pem: identity.cert.pem(), log: Arc::default(), fault: Arc::default() };
        fs::create_dir(server.repository()).unwrap();
        server.git(&["init", "--quiet", "--initial-branch=main"]);
        let (root, log) = (server.dir.path().to_owned(), Arc::clone(&server.log));
        let fault = Arc::clone(&server.fault);
        thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let (config, root, log) = (Arc::clone(&config), root.clone(), Arc::clone(&log));
                let fault = *fault.lock().unwrap();
                thread::spawn(move || serve(socket, config, &root, &log, is_proxy, fault));
            }
        });
        server
    }

    pub(crate) fn url(&self, path: &str) -> String {
        format!("https://localhost:{}/{path}", self.port)
    }

    pub(super) fn set_fault(&self, fault: Option<Fault>) {
        *self.fault.lock().unwrap() = fault;
    }

    /// Returns the repository's working tree.
    pub(super) fn repository(&self) -> PathBuf {
        self.dir.path().join("rules.git")
    }

    pub(super) fn git(&self, args: &[&str]) -> String {
        let mut command = git(self.dir.path());
        command.args(["-c", "user.name=Test", "-c", "user.email=test@example.com"]).args(args);
        let output = command.current_dir(self.repository()).output().unwrap();
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    /// Writes files, commits the working tree, and returns the commit ID.
    pub(crate) fn commit(&self, files: &[(&str, &str)]) -> String {
        for (path, text) in files {
            let path = self.repository().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        self.git(&["add", "--all"]);
        self.git(&["commit", "--quiet", "--message=update"]);
        self.git(&["rev-parse", "HEAD"])
    }

    /// Publishes a file below `/files`, and returns its SHA-256.
    pub(crate) fn publish(&self, name: &str, content: &[u8]) -> String {
        let staged = self.dir.path().join("staged");
        fs::write(&staged, content).unwrap();
        fs::rename(staged, self.dir.path().join(name)).unwrap();
        Digest::of(content).to_string()
    }

    /// Returns the status and target of each request since the last call.
    pub(super) fn take_log(&self) -> Vec<String> {
        std::mem::take(&mut self.log.lock().unwrap())
    }
}

fn git(home: &Path) -> Command {
    let mut command = Command::new("git");
    command
        .env_clear()
        .env("PATH", std::env::var_os("PATH").unwrap())
        .env("HOME", home)
        .env("GIT_CONFIG_NOSYSTEM", "1");
    command
}

/// Answers one request, and closes the connection.
fn serve(
    mut socket: TcpStream,
    config: Arc<ServerConfig>,
    root: &Path,
    log: &Mutex<Vec<String>>,
    is_proxy: bool,
    fault: Option<Fault>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    if is_proxy {
        let connect = read_request(&mut socket)?;
        log.lock().unwrap().push(format!("{} {}", connect.method, connect.target));
        socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
    }
    if fault == Some(Fault::Close) {
        return Ok(());
    }
    let mut stream = StreamOwned::new(ServerConnection::new(config).unwrap(), socket);
    let request = read_request(&mut stream)?;
    if request.target.starts_with("/stall") || fault == Some(Fault::Stall) {
        return stream.read_to_end(&mut Vec::new()).map(drop);
    }
    let (status, mut rest) = if is_proxy { respond_publicly(&request, root) } else { respond(&request, root) };
    if fault == Some(Fault::TruncatePack) && rest.windows(4).any(|bytes| bytes == b"PACK") {
        rest.truncate(rest.len() - 40);
    }
    log.lock().unwrap().push(format!("{status} {}", request.target));
    stream.write_all(&[format!("HTTP/1.1 {status} Status\r\nConnection: close\r\n").as_bytes(), &rest].concat())?;
    stream.conn.send_close_notify();
    stream.flush()
}

fn read_request(stream: &mut impl Read) -> io::Result<Request> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().take_while(|line| !line.as_ref().is_ok_and(String::is_empty));
    let lines = lines.collect::<io::Result<Vec<_>>>()?;
    let first: Vec<_> = lines.first().map_or("", String::as_str).split(' ').collect();
    let [method, target, _] = first[..] else { return Err(io::ErrorKind::InvalidData.into()) };
    let headers = lines.iter().filter_map(|line| line.split_once(": "));
    let headers: BTreeMap<_, _> = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body)?;
    Ok(Request { method: method.to_owned(), target: target.to_owned(), headers, body })
}

/// Returns the status, and the remaining headers with the body.
fn respond(request: &Request, root: &Path) -> (u16, Vec<u8>) {
    let header = |name: &str| request.headers.get(name).map_or("", String::as_str);
    let basic = |user: &str| format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{TOKEN}")));
    let accepted = [format!("Bearer {TOKEN}"), basic("x-access-token"), basic("ann")];
    let without_key = request.target.strip_suffix(&format!("?key={TOKEN}"));
    let places =
        [accepted.iter().any(|it| it == header("authorization")), header("auth-key") == TOKEN, without_key.is_some()];
    if places.into_iter().filter(|has_token| *has_token).count() != 1 {
        return (401, b"WWW-Authenticate: Basic realm=\"rules\"\r\n\r\n".to_vec());
    }
    let (kind, rest) = without_key.unwrap_or(&request.target)[1..].split_once('/').unwrap_or_default();
    match (kind, fs::read(root.join(rest))) {
        ("rules.git", _) => (200, git_backend(request, &request.target, root)),
        ("to", _) if rest == "loop" => (302, b"Location: /to/loop\r\n\r\n".to_vec()),
        ("to", _) => (302, format!("Location: {rest}\r\n\r\n").into_bytes()),
        ("unsized", Ok(content)) => (200, [b"\r\n", &content[..]].concat()),
        ("files", Ok(content)) => match format!("\"{}\"", Digest::of(&content)) {
            etag if etag == header("if-none-match") => (304, b"\r\n".to_vec()),
            etag => {
                let headers = format!("ETag: {etag}\r\nContent-Length: {}\r\n\r\n", content.len());
                (200, [headers.as_bytes(), &content].concat())
            }
        },
        _ => (404, b"\r\n".to_vec()),
    }
}

fn respond_publicly(request: &Request, root: &Path) -> (u16, Vec<u8>) {
    match request.target.split_once(".git/") {
        Some((_, rest)) => (200, git_backend(request, &format!("/rules.git/{rest}"), root)),
        None => (404, b"\r\n".to_vec()),
    }
}

fn git_backend(request: &Request, target: &str, root: &Path) -> Vec<u8> {
    let header = |name: &str| request.headers.get(name).map_or("", String::as_str);
    let (path, query) = target.split_once('?').unwrap_or((target, ""));
    let mut command = git(root);
    command.arg("http-backend").env("GIT_PROJECT_ROOT", root).envs([
        ("GIT_HTTP_EXPORT_ALL", "1"),
        ("REQUEST_METHOD", &request.method),
        ("PATH_INFO", path),
        ("QUERY_STRING", query),
        ("CONTENT_TYPE", header("content-type")),
        ("HTTP_CONTENT_ENCODING", header("content-encoding")),
        ("GIT_PROTOCOL", header("git-protocol")),
    ]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(&request.body).unwrap();
    child.wait_with_output().unwrap().stdout
}
