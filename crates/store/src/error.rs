//! Storage errors, their classification and their short messages.

use std::{error, io, path::PathBuf};

/// The error codes with which a server asks the client to slow down.
pub(crate) const THROTTLING_CODES: [&str; 2] = ["SlowDown", "ServerBusy"];

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL is invalid, or this build does not support it.
    #[error("cannot use {url:?} as object storage: {reason}")]
    Url { url: String, reason: String },
    /// The URL is valid, but the storage cannot be opened.
    #[error("failed to open object storage at {url}")]
    Open { url: String, source: Box<object_store::Error> },
    #[error("failed to write object {key}")]
    Put { key: String, source: Box<object_store::Error> },
    #[error("failed to read object {key}")]
    Get { key: String, source: Box<object_store::Error> },
    #[error("there is no object {key}")]
    NotFound { key: String },
    #[error("failed to list objects below {prefix:?}")]
    List { prefix: String, source: Box<object_store::Error> },
    #[error("failed to remove object {key}")]
    Remove { key: String, source: Box<object_store::Error> },
    /// The server ignores the preconditions of conditional writes.
    #[error(
        "{url}{} ignores conditional writes (If-None-Match, If-Match), which could lose data; upgrade the \
         server, or use storage that supports them, such as Amazon S3",
        .server.as_ref().map_or_else(String::new, |server| format!(" at {server}"))
    )]
    NoConditionalWrites { url: String, server: Option<String> },
    /// The server rejects a conditional write although its precondition holds.
    #[error(
        "{url}{} rejects conditional writes with a matching ETag (If-Match), so objects cannot be updated; upgrade \
         the server, or use storage that supports them, such as Amazon S3",
        .server.as_ref().map_or_else(String::new, |server| format!(" at {server}"))
    )]
    NoCompareAndSwap { url: String, server: Option<String> },
    /// The cluster's marker object is missing: the storage is not mounted, or does not belong to this cluster.
    #[error("the object storage {url} lacks this cluster's marker {marker}; check that it is mounted")]
    MarkerMissing { url: String, marker: String },
    /// The progress callback cancelled the write.
    #[error("cancelled while writing object {key}")]
    Cancelled { key: String },
    /// The local file to upload cannot be read.
    #[error("failed to read {}", file.display())]
    File { file: PathBuf, source: io::Error },
}

impl Error {
    /// Returns whether a retry may succeed without a configuration change.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Url { .. }
            | Self::NotFound { .. }
            | Self::NoConditionalWrites { .. }
            | Self::NoCompareAndSwap { .. } => false,
            Self::Cancelled { .. } | Self::MarkerMissing { .. } => true,
            Self::File { source, .. } => !is_permanent_io(source.kind()) && source.kind() != io::ErrorKind::NotFound,
            Self::Open { source, .. }
            | Self::Put { source, .. }
            | Self::Get { source, .. }
            | Self::List { source, .. }
            | Self::Remove { source, .. } => !is_permanent(source) && !self.has_io_error(is_permanent_io),
        }
    }

    /// Formats the error and its causes as one line that is stable across retries.
    ///
    /// An S3 error response is reduced to its status and code, without timestamps and signatures.
    pub fn summary(&self) -> String {
        let mut text = self.to_string();
        let mut cause = error::Error::source(self);
        while let Some(error) = cause {
            // Many errors already include their cause's message.
            let message = error.to_string();
            if !text.ends_with(&message) {
                text = format!("{text}: {message}");
            }
            cause = error.source();
        }
        match response_status(&text) {
            Some(status) => format!("{self}: {status}"),
            None => strip_timings(&text),
        }
    }

    /// Returns whether the server responded with HTTP 400, as it does for a key that it does not allow.
    pub fn is_bad_request(&self) -> bool {
        self.summary().strip_prefix(self.to_string().as_str()).is_some_and(|rest| rest.starts_with(": 400 "))
    }

    /// Returns whether the storage is out of space: a full disk, an exceeded quota or HTTP 507.
    pub fn is_full(&self) -> bool {
        self.has_io_error(|kind| matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded))
            || self.summary().contains(": 507 Insufficient Storage")
    }

    /// Returns whether the server asked the client to slow down. A 503 with another code may concern only one object.
    pub fn is_throttled(&self) -> bool {
        let summary = self.summary();
        summary.contains(": 429 Too Many Requests")
            || THROTTLING_CODES.iter().any(|code| summary.contains(&format!(" ({code})")))
    }

    /// Returns whether a directory is unmounted, or has returned an I/O error that may pass by itself.
    pub(crate) fn is_local_outage(&self) -> bool {
        let is_io_error = self.has_io_error(|kind| kind != io::ErrorKind::NotFound);
        matches!(self, Self::MarkerMissing { .. }) || (is_io_error && self.is_retryable() && !self.is_full())
    }

    fn has_io_error(&self, predicate: impl Fn(io::ErrorKind) -> bool) -> bool {
        let mut cause = Some(self as &(dyn error::Error + 'static));
        while let Some(error) = cause {
            // `io::Error::source` skips the error it wraps, so check nested I/O errors here.
            let mut io = error.downcast_ref::<io::Error>();
            while let Some(error) = io {
                if predicate(error.kind()) {
                    return true;
                }
                io = error.get_ref().and_then(|inner| inner.downcast_ref());
            }
            cause = error.source();
        }
        false
    }
}

/// Shortens a message that includes a storage error, like `Error::summary`. This hides any credential details in the
/// server's response.
pub fn summarize(text: &str) -> String {
    match (text.split_once("Error performing "), response_status(text)) {
        (Some((before, _request)), Some(status)) => format!("{before}{status}"),
        _no_server => strip_timings(text),
    }
}

/// Returns the S3 error code, such as `NoSuchKey`, from anywhere in the chain of causes.
pub(crate) fn code(error: &dyn error::Error) -> Option<String> {
    let mut cause = Some(error);
    while let Some(error) = cause {
        if let Some(code) = between(&error.to_string(), "<Code>", "</Code>") {
            return Some(code.to_owned());
        }
        cause = error.source();
    }
    None
}

/// Extracts the HTTP status and the S3 error code from a message.
pub(crate) fn response_status(text: &str) -> Option<String> {
    let status = between(text, "status code: ", ":")?;
    Some(between(text, "<Code>", "</Code>").map_or_else(|| status.to_owned(), |code| format!("{status} ({code})")))
}

fn between<'t>(text: &'t str, before: &str, after: &str) -> Option<&'t str> {
    Some(text.split_once(before)?.1.split_once(after)?.0.trim())
}

fn is_permanent(error: &object_store::Error) -> bool {
    use object_store::Error as Store;
    matches!(
        error,
        Store::InvalidPath { .. }
            | Store::NotSupported { .. }
            | Store::NotImplemented { .. }
            | Store::PermissionDenied { .. }
            | Store::Unauthenticated { .. }
            | Store::UnknownConfigurationKey { .. }
    )
}

fn is_permanent_io(kind: io::ErrorKind) -> bool {
    matches!(
        kind,
        io::ErrorKind::PermissionDenied
            | io::ErrorKind::ReadOnlyFilesystem
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::IsADirectory
            | io::ErrorKind::InvalidFilename
    )
}

/// Removes durations and retry counts from messages such as
/// `Error performing GET http://s3/a in 2.5ms, after 3 retries - why`.
fn strip_timings(mut text: &str) -> String {
    let mut message = String::new();
    while let Some(request) = text.find("Error performing ")
        && let Some(took) = text[request..].find(" in ").map(|at| request + at)
        && let Some(reason) = text[took..].find(" - ").map(|at| took + at)
    {
        message.push_str(&text[..took]);
        text = &text[reason..];
    }
    message + text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put_error(source: io::Error) -> Error {
        let source = object_store::Error::Generic { store: "LocalFileSystem", source: Box::new(source) };
        Error::Put { key: "k".to_owned(), source: Box::new(source) }
    }

    #[test]
    fn summary_reduces_xml_to_status_and_code() {
        let page = "Error performing PUT http://s3/a in 2.5ms - Server returned non-2xx status code: 403 Forbidden: <?xml \
                    version=\"1.0\"?><Error><Code>SignatureDoesNotMatch</Code><Message>no</Message></Error>";
        let error = put_error(io::Error::other(page));
        assert_eq!(error.summary(), "failed to write object k: 403 Forbidden (SignatureDoesNotMatch)");
        let message = summarize(&format!("failed to list: Generic S3 error: {page}"));
        assert_eq!(message, "failed to list: Generic S3 error: 403 Forbidden (SignatureDoesNotMatch)");
        let error = put_error(io::Error::other("the disk is on fire"));
        assert_eq!(error.summary(), "failed to write object k: Generic LocalFileSystem error: the disk is on fire");
        let summary_after = |took| {
            let reason =
                format!("Error performing GET http://s3/a in {took}ms, after 3 retries - error in connect - refused");
            put_error(io::Error::other(reason)).summary()
        };
        assert_eq!(summary_after(1), summary_after(2), "the summary is stable across retries");
        assert!(
            summary_after(1).ends_with("Error performing GET http://s3/a - error in connect - refused"),
            "{}",
            summary_after(1)
        );
    }

    #[test]
    fn nested_disk_full_error_is_detected_and_retryable() {
        const ENOSPC: i32 = 28;
        let full = || io::Error::from_raw_os_error(ENOSPC);
        for error in [put_error(full()), put_error(io::Error::other(full()))] {
            assert!(error.is_full() && error.is_retryable(), "{error:?}");
        }
        assert!(!put_error(io::Error::from(io::ErrorKind::TimedOut)).is_full());
    }

    #[test]
    fn http_507_means_storage_is_full() {
        let answer = |status: &str| {
            let page =
                format!("Error performing PUT http://s3/a in 2ms - Server returned non-2xx status code: {status}: ");
            put_error(io::Error::other(page))
        };
        assert!(answer("507 Insufficient Storage").is_full());
        assert!(!answer("503 Service Unavailable").is_full());
    }

    #[test]
    fn throttling_is_told_from_a_damaged_object() {
        let is_throttled = |status: &str, code: &str| {
            let page = format!("Server returned non-2xx status code: {status}: <Error><Code>{code}</Code></Error>");
            put_error(io::Error::other(page)).is_throttled()
        };
        assert!(is_throttled("503 Service Unavailable", "SlowDown"));
        assert!(is_throttled("503 Service Unavailable", "ServerBusy"));
        assert!(is_throttled("429 Too Many Requests", "TooManyRequests"));
        assert!(!is_throttled("503 Service Unavailable", "SlowDownRead"));
    }

    #[test]
    fn permanent_error_is_not_retryable() {
        assert!(!put_error(io::Error::from(io::ErrorKind::ReadOnlyFilesystem)).is_retryable());
        assert!(put_error(io::Error::from(io::ErrorKind::TimedOut)).is_retryable());
    }
}
