//! Configures git for one server, and converts git's errors into messages for users.

use std::{env, net::SocketAddr};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use outbound::{FeedCredentials, Reach, Secret, Url};

use super::process::{Failure, Git, MAX_OUTPUT_BYTES};
use crate::{FetchError, Request};

/// Minimum git version. Older releases ignore the setting that restricts git to the IP addresses that were checked.
const MIN_VERSION: (u32, u32) = (2, 37);
/// The user name to send with a token. GitHub documents this name. GitLab, Gitea and Azure DevOps accept any name.
const TOKEN_USERNAME: &str = "x-access-token";
const MAX_MESSAGE_CHARS: usize = 400;

/// Configures git with the feed's credentials and CAs, and pins the URL's host to IP addresses that passed the outbound
/// address check.
pub(super) async fn configure(git: &mut Git, url: &Url, request: &Request<'_>) -> Result<(), FetchError> {
    let addresses = outbound::resolve(url, Reach::Internal).await?;
    if url.domain().is_some() {
        git.configure("http.curloptResolve", resolve_entry(&addresses));
    }
    git.configure("http.followRedirects", "false");
    // Ends a stalled transfer even if this process is killed.
    git.configure("http.lowSpeedLimit", "100");
    git.configure("http.lowSpeedTime", "90");
    if let Some(credentials) = request.credentials {
        git.configure("http.extraHeader", format!("Authorization: Basic {}", basic_auth(credentials)));
    }
    if let Some(pem) = request.ca_pem {
        let (dir, failed) = (git.dir().join("ca"), FetchError::io::<std::io::Error>("write the CA bundle for git"));
        tokio::fs::create_dir(&dir).await.map_err(&failed)?;
        tokio::fs::write(dir.join("ca.pem"), pem).await.map_err(&failed)?;
        git.configure("http.sslCAInfo", dir.join("ca.pem"));
        git.configure("http.sslCAPath", dir);
    } else if let Some(file) = env::var_os("SSL_CERT_FILE") {
        git.configure("http.sslCAInfo", file);
    }
    Ok(())
}

/// Formats an entry for curl's `--resolve` option. The entry matches every host name, in case curl parses the URL's
/// host differently than Dragnet does.
fn resolve_entry(addresses: &[SocketAddr]) -> String {
    let format = |address: &SocketAddr| match address {
        SocketAddr::V4(address) => address.ip().to_string(),
        SocketAddr::V6(address) => format!("[{}]", address.ip()),
    };
    let port = addresses.first().map_or(0, SocketAddr::port);
    format!("*:{port}:{}", addresses.iter().map(format).collect::<Vec<_>>().join(","))
}

fn basic_auth(FeedCredentials { username, secret }: &FeedCredentials) -> String {
    let username = username.as_ref().map_or(TOKEN_USERNAME, Secret::expose);
    BASE64_STANDARD.encode(format!("{username}:{}", secret.expose()))
}

/// Checks the output of `git version`.
pub(super) fn check_version(output: &str) -> Result<(), FetchError> {
    let version = output.trim().strip_prefix("git version ").unwrap_or_default();
    let mut numbers = version.split('.').map(|number| number.parse::<u32>().unwrap_or(0));
    if (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0)) >= MIN_VERSION {
        return Ok(());
    }
    Err(FetchError::GitMissing(format!("the installed version is {version:?}")))
}

/// Converts the failure of a git command to an error with advice for the user.
pub(super) fn explain(command: &'static str, failure: Failure, credentials: Option<&FeedCredentials>) -> FetchError {
    let mut stderr = match failure {
        Failure::Exited(stderr) => stderr,
        Failure::OutputTooLarge => format!("fatal: its output exceeds {} MiB", MAX_OUTPUT_BYTES >> 20),
    };
    if ["could not read Username", "Authentication failed"].iter().any(|text| stderr.contains(text)) {
        return FetchError::Unauthorized;
    }
    if stderr.contains("returned error: 30") {
        return FetchError::GitRedirect;
    }
    // Redact the credentials. Git prints the server's error messages, which could quote the request.
    if let Some(credentials) = credentials {
        stderr = stderr.replace(&basic_auth(credentials), "***").replace(credentials.secret.expose(), "***");
    }
    let own = stderr.lines().filter_map(|line| line.strip_prefix("fatal: ").or_else(|| line.strip_prefix("error: ")));
    let message: String = own.map(str::trim).collect::<Vec<_>>().join("; ").chars().take(MAX_MESSAGE_CHARS).collect();
    FetchError::Git { command, message: if message.is_empty() { "git gave no reason".to_owned() } else { message } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requires_a_git_that_can_pin_addresses() {
        for version in ["2.37.0", "2.39.5\n", "2.100.1", "3.0.0.rc1"] {
            assert!(check_version(&format!("git version {version}")).is_ok(), "{version}");
        }
        let error = check_version("git version 2.34.1\n").unwrap_err().to_string();
        assert!(error.ends_with("2.37 or newer on every orchestrator, but the installed version is \"2.34.1\""));
        assert!(check_version("").is_err());
    }

    #[test]
    fn pins_every_address() {
        let addresses = ["192.0.2.1:8443".parse().unwrap(), "[2001:db8::1]:8443".parse().unwrap()];
        assert_eq!(resolve_entry(&addresses), "*:8443:192.0.2.1,[2001:db8::1]");
    }

    #[test]
    fn errors_omit_credentials_and_the_servers_other_output() {
        let credentials = FeedCredentials::new(Some("ann"), "hunter2").unwrap();
        let stderr = format!("remote: a page\nfatal: remote error: bad {} (hunter2)\n", basic_auth(&credentials));
        let error = explain("fetch", Failure::Exited(stderr), Some(&credentials));
        assert_eq!(error.to_string(), "git fetch failed: remote error: bad *** (***)");
    }
}
