//! The reasons why a source cannot be fetched.

use std::{io, time::Duration};

use outbound::{RequestError, UrlError};
use reqwest::StatusCode;

/// A retryable error from fetching a feed. The message is self-contained and never includes credentials.
#[derive(Debug, thiserror::Error)]
pub enum FetchError {
    #[error(transparent)]
    Url(#[from] UrlError),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("failed to {action}: {error}")]
    Io { action: &'static str, error: io::Error },
    #[error("fetching the source took more than {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("the server did not respond within {} s", .0.as_secs())]
    NoResponse(Duration),
    #[error("the server requires valid credentials; set the feed's token, or its user name and password")]
    Unauthorized,
    #[error("the server responded with {0}; check the feed's URL and credentials")]
    Status(StatusCode),
    #[error("refused to follow a redirect: {0}")]
    Redirect(String),
    #[error("the download exceeds the limit of {} MiB", .0 >> 20)]
    DownloadTooLarge(usize),
    #[error("git feeds need git 2.37 or newer on every orchestrator, but {0}")]
    GitMissing(String),
    #[error("the server redirects to another URL; use the repository's current clone URL, usually ending in .git")]
    GitRedirect,
    #[error(
        "git {command} failed: {message}; check the URL's host name, and pass a private CA with the feed's --ca-file{}",
        if *is_proxied { ", or with --proxy-ca-file if it is the proxy's" } else { "" }
    )]
    GitCertificate { command: &'static str, message: String, is_proxied: bool },
    #[error("git {command} failed: {message}")]
    Git { command: &'static str, message: String },
    #[error("the repository has no branch or tag {0:?}")]
    UnknownReference(String),
    #[error("the repository has no default branch; specify a branch or tag")]
    NoDefaultBranch,
    #[error("{0:?} is both a branch and a tag; use refs/heads/{0} or refs/tags/{0}")]
    AmbiguousReference(String),
}

impl FetchError {
    pub(crate) fn io<E: Into<io::Error>>(action: &'static str) -> impl Fn(E) -> Self {
        move |error| Self::Io { action, error: error.into() }
    }
}
