//! Tests that error responses are classified as concerning one object or the whole storage.

use futures::TryStreamExt as _;
use store::{Entry, Read, Store};
use testkit::server::{Reply, Request, serve};

use super::run_as_pod;

const LAST_MODIFIED: &str = "Wed, 23 Dec 2026 07:00:00 GMT";
/// Azure lists this name percent-encoded.
const ENCODED: (&str, &str) = ("a//b\u{ffff} +%41", "a%2F%2Fb%EF%BF%BF%20%2B%2541");

/// A blob named `STATUS-CODE` fails with that response. The prefix `unlistable` cannot be listed, and only the prefix
/// `mixed` has a readable blob.
fn respond(request: &Request) -> Reply {
    if let Some(prefix) = request.param("prefix") {
        let name = match prefix.split('/').next().unwrap() {
            "unlistable" => return Reply::error(403, "AccessDenied"),
            "mixed" => format!("<Name Encoded=\"true\">mixed%2F{}</Name>", ENCODED.1),
            other => format!("<Name>{other}/403-AuthorizationPermissionMismatch</Name>"),
        };
        let properties = format!(
            "<Last-Modified>{LAST_MODIFIED}</Last-Modified><Etag>0x1</Etag><Content-Length>7</Content-Length>\
             <Content-Type>text/plain</Content-Type>"
        );
        let blobs = format!("<Blobs><Blob>{name}<Properties>{properties}</Properties></Blob></Blobs>");
        return Reply::new(200, format!("<EnumerationResults>{blobs}<NextMarker /></EnumerationResults>"));
    }
    if request.path == format!("/container/mixed/{}", ENCODED.0) {
        return Reply::content(request, b"content").with("ETag", "\"0x1\"").with("Last-Modified", LAST_MODIFIED);
    }
    match request.path.rsplit('/').next().unwrap().split_once('-') {
        Some(("403", "kms")) => Reply::new(
            403,
            "<Error><Code>AccessDenied</Code><Message>User: reader is not authorized to perform: kms:Decrypt on \
             resource: key</Message></Error>",
        ),
        Some((status, code)) => Reply::error(status.parse().unwrap(), code),
        None => Reply::error(404, "BlobNotFound"),
    }
}

fn run(test: &str) {
    let base = format!("http://{}", serve(respond));
    let settings =
        [("AZURE_STORAGE_ENDPOINT", &*base), ("AZURE_ALLOW_HTTP", "true"), ("AZURE_STORAGE_ACCOUNT_KEY", "dGVzdA==")];
    run_as_pod("az://container@account.blob.core.windows.net", &settings, test);
}

fn open(prefix: &str) -> Store {
    Store::open(&format!("{}/{prefix}", std::env::var(super::URL).unwrap())).unwrap()
}

async fn outcome(prefix: &str, key: &str) -> String {
    let store = open(prefix);
    match store
        .read_if_unchanged(&Entry { key: key.to_owned(), bytes: 7, etag: "\"0x1\"".to_owned(), modified_secs: 0 })
        .await
    {
        Ok(Read::Content(_)) => "content".to_owned(),
        Ok(Read::Gone) => "gone".to_owned(),
        Ok(Read::Unreadable(reason)) => reason,
        Err(error) if store.is_outage(&error, key).await => "storage failure".to_owned(),
        Err(error) => error.summary(),
    }
}

#[test]
fn distinguishes_object_errors_from_storage_failures() {
    run("read_errors::child_process_classifies_errors");
}

#[tokio::test]
#[ignore = "another test starts it with the server's address in its environment"]
async fn child_process_classifies_errors() {
    let storage_failures = [
        "403-AuthenticationFailed",
        "403-AuthorizationFailure",
        "403-AuthorizationSourceIPMismatch",
        "403-AccountIsDisabled",
        "401-InvalidAuthenticationInfo",
        "404-ContainerNotFound",
        "404-NoSuchBucket",
        "400-ExpiredToken",
        "403-AllAccessDisabled",
        "403-UserProjectAccountProblem",
    ];
    for key in storage_failures {
        assert_eq!(outcome("mixed", key).await, "storage failure", "{key}");
    }
    assert_eq!(outcome("mixed", "404-BlobNotFound").await, "gone");
    let archived = "the object is archived; restore it first";
    assert_eq!(outcome("mixed", "409-BlobArchived").await, format!("{archived}: 409 Conflict (BlobArchived)"));
    assert_eq!(
        outcome("mixed", "403-InvalidObjectState").await,
        format!("{archived}: 403 Forbidden (InvalidObjectState)")
    );
    assert_eq!(
        outcome("mixed", "403-kms").await,
        "access to the object's KMS key is denied; allow kms:Decrypt: 403 Forbidden (AccessDenied)"
    );
    for (code, all_denied) in [("AccessDenied", "unlistable"), ("AuthorizationPermissionMismatch", "unreadable")] {
        let key = format!("403-{code}");
        assert_eq!(outcome("mixed", &key).await, format!("access to the object is denied: 403 Forbidden ({code})"));
        assert_eq!(outcome(all_denied, &key).await, "storage failure", "{code}");
    }
}

#[test]
fn a_blob_with_an_encoded_name_is_listed_and_read() {
    run("read_errors::child_process_reads_an_encoded_name");
}

#[tokio::test]
#[ignore = "another test starts it with the server's address in its environment"]
async fn child_process_reads_an_encoded_name() {
    let entries: Vec<_> = open("mixed").entries().try_collect().await.unwrap();
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), [ENCODED.0]);
    assert_eq!(outcome("mixed", ENCODED.0).await, "content");
}
