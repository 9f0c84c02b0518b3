//! The sources of a corpus's change events.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::endpoint::check_url;

/// The source of a corpus's change notifications (events). An event is only a hint to check one file. Periodic listings
/// still run, and find any changes that events missed.
#[derive(Clone, PartialEq, Eq, Debug, Hash, Serialize, Deserialize)]
pub enum EventSource {
    /// Notifications that are posted to the web server.
    Webhook,
    /// S3 notifications in an SQS queue.
    Sqs { queue_url: String },
    /// The kernel's notifications for a local directory.
    Inotify,
}

impl EventSource {
    /// Maximum length of a queue's URL.
    pub const MAX_QUEUE_URL_BYTES: usize = 1024;

    /// Returns `webhook`, `sqs` or `inotify`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Webhook => "webhook",
            Self::Sqs { .. } => "sqs",
            Self::Inotify => "inotify",
        }
    }

    /// Checks that the source is well formed and suits a corpus at `corpus_url`. The error never quotes a URL.
    pub fn check(&self, corpus_url: &str) -> Result<(), String> {
        let is_directory = corpus_url.starts_with("file:") || corpus_url.starts_with('/');
        match self {
            Self::Inotify if !is_directory => {
                Err("inotify watches only directories; use a webhook or an SQS queue for a bucket".to_owned())
            }
            Self::Sqs { .. } if is_directory => {
                Err("an SQS queue reports only changes to buckets; use inotify for a directory".to_owned())
            }
            Self::Sqs { queue_url } => check_queue_url(queue_url),
            Self::Webhook | Self::Inotify => Ok(()),
        }
    }
}

fn check_queue_url(url: &str) -> Result<(), String> {
    if url.len() > EventSource::MAX_QUEUE_URL_BYTES {
        return Err(format!("the queue URL must have at most {} bytes", EventSource::MAX_QUEUE_URL_BYTES));
    }
    match check_url("the queue URL", url)?.trim_matches('/') {
        "" => Err("the queue URL must name a queue, as in https://sqs.REGION.amazonaws.com/ACCOUNT/QUEUE".to_owned()),
        _ => Ok(()),
    }
}

/// Formats the source as `webhook`, `inotify` or the queue's URL.
impl fmt::Display for EventSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Sqs { queue_url } => f.pad(queue_url),
            Self::Webhook | Self::Inotify => f.pad(self.kind()),
        }
    }
}

/// Parses `webhook`, `inotify` or the URL of an SQS queue.
impl FromStr for EventSource {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "webhook" => Ok(Self::Webhook),
            "inotify" => Ok(Self::Inotify),
            url if url.contains("://") => check_queue_url(url).map(|()| Self::Sqs { queue_url: url.to_owned() }),
            _ => Err("expected webhook, inotify or the URL of an SQS queue".to_owned()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const QUEUE: &str = "https://sqs.eu-west-1.amazonaws.com/123456789012/samples";

    #[test]
    fn sources_round_trip_through_text() {
        for text in ["webhook", "inotify", QUEUE] {
            assert_eq!(text.parse::<EventSource>().unwrap().to_string(), text);
        }
    }

    #[test]
    fn invalid_sources_are_rejected_without_being_quoted() {
        for (text, expected) in [
            ("hunter2", "expected webhook"),
            ("https://hunter2.example.org/", "must name a queue"),
            ("https://ada:hunter2@example.org/1/q", "password"),
            (&format!("{QUEUE}{}", "hunter2".repeat(150)), "at most 1024 bytes"),
        ] {
            let error = text.parse::<EventSource>().unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[test]
    fn source_must_suit_the_location() {
        let sources = [EventSource::Webhook, EventSource::Inotify, QUEUE.parse().unwrap()];
        assert_eq!(sources.each_ref().map(|it| it.check("file:///srv").is_ok()), [true, true, false]);
        assert_eq!(sources.each_ref().map(|it| it.check("s3://bucket/").is_ok()), [true, false, true]);
    }
}
