//! Fuzzes the parsers of storage events. Parsing must not panic, and every object key must round-trip through an event.

use discovery::notification::{MAX_KEY_BYTES, parse};

/// Sample events for each cloud provider. The fuzz input replaces `@`, so the fuzzer does not have to discover the
/// field names.
const TEMPLATES: [&str; 6] = [
    r#"{"Records":[{"eventName":"ObjectCreated:Put","s3":{"bucket":{"name":"b"},"object":{"key":"@"}}}]}"#,
    r#"{"source":"aws.s3","detail-type":"Object Created","detail":{"bucket":{"name":"b"},"object":{"key":"@"}}}"#,
    r#"{"Type":"Notification","TopicArn":"t","Message":"@"}"#,
    r#"{"subscription":"s","message":{"attributes":{"eventType":"OBJECT_DELETE","bucketId":"b","objectId":"@"}}}"#,
    r#"[{"eventType":"Microsoft.Storage.BlobCreated","subject":"/blobServices/default/containers/@"}]"#,
    r#"{"type":"Microsoft.Storage.BlobRenamed","data":{"sourceUrl":"@","destinationUrl":"@"}}"#,
];

pub(crate) fn check(data: &[u8]) {
    let _ = parse(data);

    let text = String::from_utf8_lossy(data);
    for template in TEMPLATES {
        let _ = parse(template.replace('@', &text).as_bytes());
    }
    if (1..=MAX_KEY_BYTES).contains(&text.len()) {
        let encoded: String = text.bytes().map(|byte| format!("%{byte:02X}")).collect();
        let notification = parse(TEMPLATES[0].replace('@', &encoded).as_bytes()).expect("the event is valid");
        assert!(notification.changes.objects.iter().any(|object| object.key == text));
    }
}
