//! Downloads a public feed to this machine, through the user's proxy.

use std::{collections::BTreeMap, env, panic::resume_unwind, thread};

use anyhow::{Context as _, Result, anyhow, bail};
use clap::Parser as _;
use feeds::{Content, FetchError, Fetched, Limits, PublicFeed, Request};
use outbound::{Proxy, ProxyArgs, ProxyError};
use scanner::{bundle::Selected, document::File};

use crate::signals::Interrupt;

/// Returns the feed's newest revision and its files. Omits the files if that revision is `known`.
pub(super) fn run(feed: &PublicFeed, known: Option<&str>, limits: Limits) -> Result<(String, Option<Selected>)> {
    let source = feed.source();
    let proxy = proxy(feed)?;
    let known: Vec<_> = known.map(str::to_owned).into_iter().collect();
    let Fetched { revision, content, cached: _ } = fetch(Request {
        source: &source,
        credentials: None,
        token_header: None,
        hash_lists: feed.hash_lists,
        ca_pem: None,
        proxy: &proxy,
        known: &known,
        cached: None,
        limits,
    })?;
    let (rules, others) = match content {
        Content::Known => return Ok((revision, None)),
        Content::Files { rules, includes } => (to_files(rules), to_files(includes)),
        Content::Unusable(reason) => bail!(reason),
        Content::Zip(_) => bail!("the repository returned an archive instead of files"),
    };
    let mut files = if feed.hash_lists {
        scanner::bundle::select_lists(&others)?
    } else {
        Selected { rules: Vec::new(), includes: others, warnings: Vec::new() }
    };
    files.rules.extend(rules);
    Ok((revision, Some(files)))
}

fn to_files(contents: BTreeMap<String, Vec<u8>>) -> Vec<File> {
    contents.into_iter().map(|(name, bytes)| File { name, bytes }).collect()
}

/// Fetches on a thread with a runtime of its own, which need not wait for a DNS lookup that hangs.
fn fetch(request: Request<'_>) -> Result<Fetched> {
    // Git runs in its own process group, so Ctrl-C must cancel the fetch in order to end git and delete its files.
    let interrupt = Interrupt::listen()?;
    let fetch = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.context("failed to start the async runtime")?;
        let result = runtime.block_on(async {
            tokio::select! {
                fetched = Box::pin(feeds::fetch(request)) => fetched.map_err(explain),
                signal = interrupt.recv() => Err(signal.into()),
            }
        });
        runtime.shutdown_background();
        result
    };
    thread::scope(|scope| scope.spawn(fetch).join()).unwrap_or_else(|panic| resume_unwind(panic))
}

/// Replaces the advice that applies only to a cluster.
fn explain(error: FetchError) -> anyhow::Error {
    match error {
        FetchError::GitMissing(reason) => anyhow!("public feeds need git 2.37 or newer, but {reason}"),
        FetchError::GitCertificate { message, .. } => {
            anyhow!("{message}; if a proxy inspects TLS, set SSL_CERT_FILE to a file with its CA")
        }
        error => error.into(),
    }
}

#[derive(clap::Parser)]
struct ProxyVariables {
    #[command(flatten)]
    args: ProxyArgs,
}

/// Returns the proxy that `DRAGNET_PROXY` and its related variables set, or else the one in `HTTPS_PROXY`.
fn proxy(feed: &PublicFeed) -> Result<Proxy> {
    let ProxyVariables { mut args } = ProxyVariables::try_parse_from(["dragnet"])?;
    let host = outbound::parse_url(feed.homepage)?.host_str().unwrap_or_default().to_owned();
    let mut variable = "DRAGNET_PROXY";
    if args.proxy.as_deref().is_none_or(|url| url.trim().is_empty()) {
        let exceptions = read_variable(["no_proxy", "NO_PROXY"]).unwrap_or_default();
        if is_excepted(&host, &exceptions) {
            return Ok(Proxy::default());
        }
        let Some(url) = read_variable(["https_proxy", "HTTPS_PROXY"]) else { return Ok(Proxy::default()) };
        args.proxy = Some(if url.contains("://") { url } else { format!("http://{url}") });
        variable = "HTTPS_PROXY";
    }
    // The host is fixed, so its address needs no check. A network with a proxy may not resolve it at all.
    args.proxy_trusted_hosts = Some(host);
    match args.load() {
        Err(ProxyError::UserInfo) => bail!(
            "{variable} has a user name or password; set DRAGNET_PROXY to the URL without them, and \
             DRAGNET_PROXY_CREDENTIALS to a directory with the files `username` and `password`"
        ),
        result => result.with_context(|| format!("cannot use the proxy in {variable}")),
    }
}

/// Returns the value of the first variable that is set and not empty.
fn read_variable(names: [&str; 2]) -> Option<String> {
    names.into_iter().filter_map(|name| env::var(name).ok()).find(|value| !value.trim().is_empty())
}

/// Returns whether a list in the format of `NO_PROXY` covers `host`.
fn is_excepted(host: &str, exceptions: &str) -> bool {
    exceptions.split([',', ' ']).any(|entry| {
        let domain = entry.trim_start_matches(['*', '.']).to_ascii_lowercase();
        entry == "*" || (!domain.is_empty() && format!(".{host}").ends_with(&format!(".{domain}")))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_covers_a_domain_and_its_subdomains() {
        for exceptions in ["*", "git.example", "localhost, .Example", "10.0.0.0/8,*.git.example"] {
            assert!(is_excepted("git.example", exceptions), "{exceptions}");
        }
        for exceptions in ["", "localhost,", "t.example", "a.git.example"] {
            assert!(!is_excepted("git.example", exceptions), "{exceptions}");
        }
    }
}
