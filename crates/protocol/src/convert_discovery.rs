//! Conversions for the Protobuf messages about file discovery.

use types::{Digest, EventSource};

use crate::{ConvertError, convert::digest, v1};

impl From<Option<&EventSource>> for v1::EventSource {
    fn from(source: Option<&EventSource>) -> Self {
        let (kind, queue_url) = match source {
            None => (v1::EventSourceKind::Unspecified, ""),
            Some(EventSource::Webhook) => (v1::EventSourceKind::Webhook, ""),
            Some(EventSource::Sqs { queue_url }) => (v1::EventSourceKind::Sqs, queue_url.as_str()),
            Some(EventSource::Inotify) => (v1::EventSourceKind::Inotify, ""),
        };
        Self { kind: kind.into(), queue_url: queue_url.to_owned() }
    }
}

impl v1::EventSource {
    /// Returns the source of the corpus's change events, or `None` if events are disabled.
    pub fn to_source(&self) -> Result<Option<EventSource>, ConvertError> {
        let unknown = |_| ConvertError::Unknown { field: "events.kind", value: self.kind };
        Ok(match v1::EventSourceKind::try_from(self.kind).map_err(unknown)? {
            v1::EventSourceKind::Unspecified => None,
            v1::EventSourceKind::Webhook => Some(EventSource::Webhook),
            v1::EventSourceKind::Sqs if self.queue_url.is_empty() => {
                return Err(ConvertError::Missing { field: "events.queue_url" });
            }
            v1::EventSourceKind::Sqs => Some(EventSource::Sqs { queue_url: self.queue_url.clone() }),
            v1::EventSourceKind::Inotify => Some(EventSource::Inotify),
        })
    }
}

impl v1::KeyRange {
    /// Returns the digest of the key range's catalog (its sorted list of files), or `None` if the range has no catalog.
    pub fn catalog(&self) -> Result<Option<Digest>, ConvertError> {
        (!self.catalog.is_empty()).then(|| digest("range.catalog", &self.catalog)).transpose()
    }
}
