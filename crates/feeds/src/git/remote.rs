//! Configures git for one server, and converts git's errors into messages for users.

use std::net::SocketAddr;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use outbound::{FeedCredentials, Reach, RequestError, Secret, Url, Via};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

use super::process::{Failure, Git, MAX_OUTPUT_BYTES};
use crate::{FetchError, Request};

/// Minimum git version. Older releases ignore the setting that restricts git to the IP addresses that were checked.
const MIN_VERSION: (u32, u32) = (2, 37);
/// The user name to send with a token. GitHub documents this name. GitLab, Gitea and Azure DevOps accept any name.
const TOKEN_USERNAME: &str = "x-access-token";
const MAX_MESSAGE_CHARS: usize = 400;
const AMBIGUOUS_401: &str =
    "the server or the proxy requires valid credentials; check the feed's credentials and --proxy-credentials";

/// Configures git with the feed's credentials and the proxy. Without a proxy, pins the URL's host to IP addresses that
/// passed the outbound address check.
pub(super) async fn configure(
    git: &mut Git,
    url: &Url,
    via: Option<&Via>,
    request: &Request<'_>,
) -> Result<(), FetchError> {
    if let Some(via) = via {
        request.proxy.check(url, Reach::Internal).await?;
        git.configure("http.proxy", proxy_url(via));
        git.configure("http.proxyAuthMethod", "basic");
    } else {
        let addresses = outbound::resolve(url, Reach::Internal).await?;
        if url.domain().is_some() {
            git.configure("http.curloptResolve", resolve_entry(&addresses));
        }
    }
    git.configure("http.followRedirects", "false");
    // Ends a stalled transfer even if this process is killed.
    git.configure("http.lowSpeedLimit", "100");
    git.configure("http.lowSpeedTime", "90");
    if let Some(credentials) = request.credentials {
        let header = match request.token_header {
            Some(name) => format!("{name}: {}", credentials.secret.expose()),
            None => format!("Authorization: Basic {}", basic_auth(credentials)),
        };
        git.configure("http.extraHeader", header);
    }
    Ok(())
}

/// Formats the proxy's URL with its credentials. The port is explicit, because curl's default is 1080.
fn proxy_url(Via { url, credentials, .. }: &Via) -> String {
    let user_info =
        credentials.as_ref().map(|(name, password)| format!("{}:{}@", encode(name), encode(password.expose())));
    let (host, port) = (url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    format!("{}://{}{host}:{port}", url.scheme(), user_info.unwrap_or_default())
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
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
pub(super) fn explain(
    command: &'static str,
    failure: Failure,
    url: &Url,
    via: Option<&Via>,
    credentials: Option<&FeedCredentials>,
) -> FetchError {
    let stderr = match failure {
        Failure::Exited(stderr) => stderr,
        Failure::OutputTooLarge => format!("fatal: its output exceeds {} MiB", MAX_OUTPUT_BYTES >> 20),
    };
    let has = |texts: &[&str]| texts.iter().any(|text| stderr.contains(text));
    let message = own_message(&redact(&stderr, via, credentials));
    // The wording depends on curl's version.
    let is_401 = has(&["could not read Username", "Authentication failed"]);
    match via {
        Some(via) if has(&["response 407", "HTTP code 407", "returned error: 407"]) => via.unauthorized().into(),
        Some(via) if has(&["CONNECT tunnel failed", "from proxy after CONNECT"]) => via.refused(url).into(),
        Some(via) if has(&["Could not resolve proxy", "Failed to connect to"]) => via.unreachable(&message).into(),
        // Some proxies answer a wrong password with 401, and git does not show whose response it got.
        Some(via) if is_401 && via.credentials.is_some() && url.scheme() == "http" => {
            RequestError::Proxy { reason: AMBIGUOUS_401.to_owned() }.into()
        }
        _ if is_401 => FetchError::Unauthorized,
        _ if has(&["returned error: 30"]) => FetchError::GitRedirect,
        _ if has(&["certificate verification failed", "SSL certificate problem", "server verification failed"]) => {
            FetchError::GitCertificate { command, message, is_proxied: via.is_some() }
        }
        _ => FetchError::Git { command, message },
    }
}

/// Removes all forms of the credentials. Git prints the server's error messages, which could quote the request.
fn redact(stderr: &str, via: Option<&Via>, credentials: Option<&FeedCredentials>) -> String {
    let mut secrets = Vec::new();
    if let Some(credentials) = credentials {
        secrets.extend([basic_auth(credentials), credentials.secret.expose().to_owned()]);
    }
    secrets.extend(via.and_then(Via::basic_auth).map(|encoded| encoded.expose().to_owned()));
    if let Some((_, password)) = via.and_then(|via| via.credentials.as_ref()) {
        secrets.extend([encode(password.expose()), password.expose().to_owned()]);
    }
    secrets.iter().fold(stderr.to_owned(), |text, secret| text.replace(secret.as_str(), "***"))
}

/// Returns git's own error messages, without the server's other output.
fn own_message(stderr: &str) -> String {
    let own = stderr.lines().filter_map(|line| line.strip_prefix("fatal: ").or_else(|| line.strip_prefix("error: ")));
    let message: String = own.map(str::trim).collect::<Vec<_>>().join("; ").chars().take(MAX_MESSAGE_CHARS).collect();
    if message.is_empty() { "git gave no reason".to_owned() } else { message }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn url() -> Url {
        Url::parse("https://git.example/rules.git").unwrap()
    }

    fn via() -> Via {
        let credentials = Some(("corp\\ann".to_owned(), Secret::new("p@ss%41")));
        Via { url: Url::parse("http://proxy.example").unwrap(), credentials, ca_pem: None }
    }

    #[test]
    fn proxy_url_has_encoded_credentials_and_a_port() {
        assert_eq!(proxy_url(&via()), "http://corp%5Cann:p%40ss%2541@proxy.example:80");
        assert_eq!(proxy_url(&Via { credentials: None, ..via() }), "http://proxy.example:80");
    }

    #[test]
    fn proxy_errors_are_explained_without_its_password() {
        let via = via();
        let error = |text: &str| {
            explain("fetch", Failure::Exited(format!("fatal: {text}\n")), &url(), Some(&via), None).to_string()
        };
        for (text, expected) in [
            ("CONNECT tunnel failed, response 407", via.unauthorized()),
            ("Received HTTP code 407 from proxy after CONNECT", via.unauthorized()),
            ("The requested URL returned error: 407", via.unauthorized()),
            ("CONNECT tunnel failed, response 403", via.refused(&url())),
            ("Could not resolve proxy: proxy.example", via.unreachable("Could not resolve proxy: proxy.example")),
        ] {
            assert_eq!(error(text), expected.to_string());
        }
        let quoted = format!("p@ss%41 p%40ss%2541 {}", via.basic_auth().unwrap().expose());
        assert_eq!(error(&quoted), "git fetch failed: *** *** ***");
    }

    #[test]
    fn untrusted_certificate_names_the_ca_options() {
        let reason = "server certificate verification failed";
        let error = |via: Option<&Via>| {
            explain("fetch", Failure::Exited(format!("fatal: {reason}\n")), &url(), via, None).to_string()
        };
        let advice = "check the URL's host name, and pass a private CA with the feed's --ca-file";
        let direct = format!("git fetch failed: {reason}; {advice}");
        assert_eq!(error(None), direct);
        assert_eq!(error(Some(&via())), format!("{direct}, or with --proxy-ca-file if it is the proxy's"));
    }

    #[test]
    fn status_401_may_be_the_proxys_only_without_a_tunnel() {
        let error = |url: &Url| {
            let failure = Failure::Exited("fatal: could not read Username\n".to_owned());
            explain("fetch", failure, url, Some(&via()), None).to_string()
        };
        assert_eq!(error(&Url::parse("http://git.example/rules.git").unwrap()), AMBIGUOUS_401);
        assert_eq!(error(&url()), FetchError::Unauthorized.to_string());
    }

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
        let error = explain("fetch", Failure::Exited(stderr), &url(), None, Some(&credentials));
        assert_eq!(error.to_string(), "git fetch failed: remote error: bad *** (***)");
    }
}
