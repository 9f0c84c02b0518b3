//! A web server, and a minimal HTTP client that is logged in to it.

#![expect(clippy::disallowed_types, reason = "benchmarks wait in real time")]

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testkit::free_address;

use crate::measure::peak_memory;
use crate::programs::{ChildProcess, binary_dir};

const TENANT: &str = "/tenants/default";
const FINDINGS: &str = "/tenants/default/findings";
/// Timeout for startup, for building the index and for each read.
const TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Server {
    address: String,
    cookie: String,
    process: ChildProcess,
}

impl Server {
    /// Starts `dragnet web` with an empty state directory, and logs in.
    pub(crate) fn start(cluster: &str, dir: &Path) -> Result<Self> {
        let (program, address) = (binary_dir()?.join("dragnet"), free_address());
        let mut command = Command::new(&program);
        command.args(["web", "--listen", &address, "--cluster", cluster, "--state-dir"]).arg(dir);
        command.env("DRAGNET_WEB_RATE_LIMIT", "10000");
        let mut process = ChildProcess::start(command, &dir.with_extension("log"))?;
        let deadline = Instant::now() + TIMEOUT;
        while TcpStream::connect(&address).is_err() || !dir.join("key").exists() {
            process.check_alive()?;
            ensure!(Instant::now() < deadline, "the web server did not start: {}", process.log());
            sleep(POLL_INTERVAL);
        }

        let mut login = Command::new(&program);
        login.args(["web", "login", "--public-url", &format!("http://{address}"), "--key-file"]).arg(dir.join("key"));
        let output = login.output().context("failed to start `dragnet web login`")?;
        let link = String::from_utf8_lossy(&output.stdout);
        let Some((_, token)) = link.trim().split_once('#') else {
            bail!("`dragnet web login` printed no link: {}", String::from_utf8_lossy(&output.stderr));
        };
        let server = Self { address, cookie: String::new(), process };
        let (headers, _) = server.request("POST", "/auth/link", &json!({ "token": token }).to_string())?;
        let cookie = headers.lines().find_map(|line| line.strip_prefix("set-cookie: ")?.split(';').next());
        Ok(Self { cookie: cookie.context("the login set no cookie")?.to_owned(), ..server })
    }

    /// Polls the first page of findings, as the UI does, until the server's index is complete. Returns the number of
    /// findings.
    pub(crate) fn wait_for_index(&self) -> Result<u64> {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            let page = self.get("")?;
            if page["coverage"]["complete"] == true {
                return page["total"].as_u64().context("the page has no total");
            }
            ensure!(Instant::now() < deadline, "the index is incomplete: {}", page["coverage"]);
            sleep(POLL_INTERVAL);
        }
    }

    /// Sends a GET request for `path`, which is relative to the tenant's findings endpoint.
    pub(super) fn get(&self, path: &str) -> Result<Value> {
        self.get_from_tenant(&format!("/findings{path}"))
    }

    /// Sends a GET request for `path`, which is relative to the tenant.
    pub(crate) fn get_from_tenant(&self, path: &str) -> Result<Value> {
        Ok(serde_json::from_reader(self.request("GET", &format!("{TENANT}{path}"), "")?.1)?)
    }

    pub(super) fn post(&self, path: &str, body: &Value) -> Result<Value> {
        self.post_to_tenant(&format!("/findings{path}"), body)
    }

    /// Sends a POST request for `path`, which is relative to the tenant.
    pub(crate) fn post_to_tenant(&self, path: &str, body: &Value) -> Result<Value> {
        Ok(serde_json::from_reader(self.request("POST", &format!("{TENANT}{path}"), &body.to_string())?.1)?)
    }

    pub(super) fn download(&self, path: &str, to: &Path) -> Result<()> {
        let (_, mut body) = self.request("GET", &format!("{FINDINGS}{path}"), "")?;
        io::copy(&mut body, &mut File::create(to)?).map(drop).context("failed to save the export")
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Returns the server's peak resident memory in MiB.
    pub(crate) fn peak_memory(&self) -> Result<f64> {
        peak_memory(self.process.id())
    }

    /// Sends a request, and returns the headers and body of the response if it is successful. Uses HTTP/1.0, so the
    /// body ends when the connection closes.
    fn request(&self, method: &str, path: &str, body: &str) -> Result<(String, BufReader<TcpStream>)> {
        let Self { address, cookie, .. } = self;
        let mut stream = TcpStream::connect(address).context("failed to connect to the web server")?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        let request = format!(
            "{method} /api/v1{path} HTTP/1.0\r\nHost: {address}\r\nCookie: {cookie}\r\nX-Requested-With: dragnet\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes())?;
        let (mut reader, mut headers) = (BufReader::new(stream), String::new());
        while reader.read_line(&mut headers)? > "\r\n".len() {}
        if !headers.split(' ').nth(1).is_some_and(|status| status.starts_with('2')) {
            reader.read_to_string(&mut headers)?;
            bail!("{method} {path} failed: {headers}");
        }
        Ok((headers, reader))
    }
}
