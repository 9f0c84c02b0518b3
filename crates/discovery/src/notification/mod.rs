//! Parses the event notifications of S3, Google Cloud Storage and Azure Blob Storage.
//!
//! The format is detected from the body. Parsing extracts only names; sizes, etags and sequence numbers are ignored.

mod amazon;
mod azure;
mod google;

#[cfg(test)]
mod tests;

use serde_json::Value;

use crate::{Changes, Object};

/// Maximum size of a notification. SQS and Event Grid send at most 1 MiB.
pub const MAX_BYTES: usize = 2 << 20;
/// Maximum number of keys and objects in a notification.
pub const MAX_NAMES: usize = 10_000;
/// Maximum length of a file key. A corpus cannot contain longer keys.
pub const MAX_KEY_BYTES: usize = 4096;
const MAX_BUCKET_BYTES: usize = 255;
/// Maximum length of each field in a request to confirm a subscription.
const MAX_CODE_BYTES: usize = 1024;
/// Maximum number of arrays and SNS envelopes around an event.
const MAX_ENVELOPES: u8 = 3;

/// The reason why a notification is invalid. It never quotes the input.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the notification exceeds the limit of {MAX_BYTES} bytes")]
    TooLarge,
    #[error("the notification has more than {MAX_NAMES} keys; send several smaller ones")]
    TooManyNames,
    #[error("the notification is not valid JSON (line {line}, column {column})")]
    Json { line: usize, column: usize },
    #[error("the notification's field `{0}` is missing or invalid")]
    Field(&'static str),
    #[error(
        "unknown notification format; send an S3, SNS, EventBridge, Pub/Sub or Event Grid event, or {{\"keys\": [...]}}"
    )]
    UnknownFormat,
}

/// A sender's request to confirm a new subscription. Its fields are printable ASCII without spaces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Handshake {
    /// Azure Event Grid expects the code in the response.
    EventGrid { code: String },
    /// Amazon SNS expects a call of `ConfirmSubscription` with these values.
    Sns { topic: String, code: String },
}

/// A parsed notification. It is empty for a test event, and for events that do not change a file's content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Notification {
    /// The reported changes. Keys and objects are sorted and have no duplicates.
    pub changes: Changes,
    pub handshake: Option<Handshake>,
}

/// Parses the body of an HTTP request or an SQS message. An empty body is a test event.
pub fn parse(body: &[u8]) -> Result<Notification, Error> {
    if body.len() > MAX_BYTES {
        return Err(Error::TooLarge);
    }
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii();
    let mut notification = Notification::default();
    if !body.is_empty() {
        notification.read(&json(body)?, 0)?;
    }
    let Changes { keys, objects, relist: _ } = &mut notification.changes;
    keys.sort_unstable();
    keys.dedup();
    objects.sort_unstable();
    objects.dedup();
    if notification.changes.len() > MAX_NAMES { Err(Error::TooManyNames) } else { Ok(notification) }
}

impl Notification {
    fn read(&mut self, event: &Value, envelopes: u8) -> Result<(), Error> {
        let has = |field| event.get(field).is_some();
        if envelopes > MAX_ENVELOPES {
            Err(Error::UnknownFormat)
        } else if let Some(events) = event.as_array() {
            events.iter().try_for_each(|event| self.read(event, envelopes + 1))
        } else if has("Records") {
            amazon::read_records(self, event)
        } else if event["Event"] == "s3:TestEvent" {
            Ok(())
        } else if has("TopicArn") {
            amazon::read_sns(self, event, envelopes)
        } else if event["source"] == "aws.s3" {
            amazon::read_event_bridge(self, event)
        } else if has("message") && has("subscription") {
            google::read_push(self, event)
        } else if event["kind"] == "storage#object" {
            google::read_object(self, event)
        } else if let Some(kind) = azure::event_type(event) {
            azure::read(self, kind, event)
        } else if has("keys") || has("relist") {
            self.read_keys(event)
        } else {
            Err(Error::UnknownFormat)
        }
    }

    /// Reads Dragnet's own format, `{"keys": ["a/b"], "relist": false}`.
    fn read_keys(&mut self, event: &Value) -> Result<(), Error> {
        if let Some(relist) = event.get("relist") {
            self.changes.relist |= relist.as_bool().ok_or(Error::Field("relist"))?;
        }
        let Some(keys) = event.get("keys") else { return Ok(()) };
        for key in keys.as_array().ok_or(Error::Field("keys"))? {
            let key = key.as_str().filter(|key| (1..=MAX_KEY_BYTES).contains(&key.len()));
            self.changes.keys.push(key.ok_or(Error::Field("keys"))?.into());
        }
        Ok(())
    }

    /// Adds an object to the list of changes. Silently ignores invalid file names, because an error would only make the
    /// sender retry.
    fn add(&mut self, bucket: &str, key: &str) {
        if bucket.len() <= MAX_BUCKET_BYTES && (1..=MAX_KEY_BYTES).contains(&key.len()) {
            self.changes.objects.push(Object { bucket: bucket.to_owned(), key: key.to_owned() });
        }
    }
}

fn json(text: &[u8]) -> Result<Value, Error> {
    serde_json::from_slice(text).map_err(|error| Error::Json { line: error.line(), column: error.column() })
}

/// Returns the string at a dotted path, such as `s3.object.key`.
fn text<'v>(value: &'v Value, path: &'static str) -> Result<&'v str, Error> {
    path.split('.').fold(value, |value, field| &value[field]).as_str().ok_or(Error::Field(path))
}

/// Returns the field at `path` in a subscription handshake. Fails unless the value is safe to log and to send back.
fn code(value: &Value, path: &'static str) -> Result<String, Error> {
    let code = text(value, path)?;
    let is_safe = code.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_:.".contains(&byte));
    if is_safe && (1..=MAX_CODE_BYTES).contains(&code.len()) { Ok(code.to_owned()) } else { Err(Error::Field(path)) }
}
