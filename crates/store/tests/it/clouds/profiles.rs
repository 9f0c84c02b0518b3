//! Tests the requests of storage profiles against fakes of S3 and STS.
//!
//! The fake of STS follows <https://docs.aws.amazon.com/STS/latest/APIReference/API_AssumeRole.html>.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use object_store::client::HttpRequest;
use store::profiles::{Profile, Profiles};
use tempfile::TempDir;
use testkit::server::{Reply, Request, serve};
use types::Tenant;
use url::form_urlencoded;

const ROLE: &str = "arn:aws:iam::123456789012:role/reader";

fn is_signed(request: &Request, key_id: &str, scope: &str) -> bool {
    let authorization = request.header("authorization");
    authorization.contains(&format!("Credential={key_id}/")) && authorization.contains(scope)
}

/// Starts a server that accepts one key in one region, and answers with the request's path. Returns its URL.
fn server(key_id: &'static str, region: &'static str) -> String {
    let address = serve(move |request| match is_signed(request, key_id, &format!("/{region}/")) {
        true => Reply::new(200, request.path.clone()).with("ETag", "\"one\""),
        false => Reply::error(403, "InvalidAccessKeyId"),
    });
    format!("http://{address}")
}

/// Starts an STS that lets the key `own` assume [`ROLE`] with the external ID `a&b`. Returns its URL.
fn sts(requests: Arc<AtomicUsize>) -> String {
    let address = serve(move |request| {
        requests.fetch_add(1, Ordering::Relaxed);
        let form: BTreeMap<_, _> = form_urlencoded::parse(&request.body).into_owned().collect();
        let expected = [("Action", "AssumeRole"), ("RoleArn", ROLE), ("ExternalId", "a&b")];
        if !is_signed(request, "own", "/eu-west-1/sts/") || expected.iter().any(|(name, value)| form[*name] != *value) {
            return Reply::new(403, "<Error><Code>AccessDenied</Code><Message>session-token</Message></Error>");
        }
        let response = "<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>assumed</AccessKeyId>\
                        <SecretAccessKey>secret</SecretAccessKey><SessionToken>token</SessionToken>\
                        <Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult>\
                        </AssumeRoleResponse>";
        Reply::new(200, response)
    });
    format!("http://{address}")
}

/// Returns a profile for `s3://bucket` that has the key `own`. The worker's key is `worker`.
fn profile(settings: &str) -> Profile {
    let dir = TempDir::new().unwrap();
    fs::write(dir.path().join("AWS_ACCESS_KEY_ID"), "own").unwrap();
    fs::write(dir.path().join("AWS_SECRET_ACCESS_KEY"), "secret").unwrap();
    let environment = [("AWS_ACCESS_KEY_ID", "worker"), ("AWS_SECRET_ACCESS_KEY", "secret")];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let text = format!("profiles: [{{prefix: 's3://bucket', tenants: [default], allow_http: true, {settings}}}]");
    let profiles = Profiles::parse(&text, dir.path(), &environment).unwrap();
    profiles.select(&Tenant::default(), "s3://bucket").unwrap().unwrap().clone()
}

#[tokio::test]
async fn each_profile_uses_its_own_endpoint_region_and_keys() {
    let own = format!("endpoint: '{}', region: eu-west-1, credentials_dir: .", server("own", "eu-west-1"));
    let worker = format!("endpoint: '{}', region: us-west-2, worker_identity: true", server("worker", "us-west-2"));
    for settings in [own, worker] {
        let store = profile(&settings).open("s3://bucket/a%20b/100%25").unwrap();
        assert_eq!(store.get("file").await.unwrap(), "/bucket/a b/100%/file");
    }
}

#[tokio::test]
async fn profile_can_pay_for_requests_or_be_anonymous() {
    let address = serve(|request| {
        let seen =
            format!("signed={} payer={}", is_signed(request, "own", "/s3/"), request.header("x-amz-request-payer"));
        Reply::new(200, seen).with("ETag", "\"one\"")
    });
    for (settings, expected) in [
        ("credentials_dir: .", "signed=true payer="),
        ("credentials_dir: ., request_payer: true", "signed=true payer=requester"),
        ("anonymous: true", "signed=false payer="),
    ] {
        let profile = profile(&format!("endpoint: 'http://{address}', {settings}"));
        // Without one of these, the client would contact the machine's metadata service.
        let identities = ["AWS_ACCESS_KEY_ID", "AWS_SKIP_SIGNATURE"];
        assert!(profile.variables().iter().any(|(name, _)| identities.contains(&name.as_str())));
        assert_eq!(profile.open("s3://bucket").unwrap().get("file").await.unwrap(), expected);
    }
}

#[tokio::test]
async fn role_is_assumed_once_per_client() {
    let (requests, endpoint) = (Arc::default(), server("assumed", "eu-west-1"));
    let settings = format!(
        "endpoint: '{endpoint}', region: eu-west-1, credentials_dir: ., role_arn: '{ROLE}', sts_endpoint: '{}'",
        sts(Arc::clone(&requests))
    );
    let trusted = profile(&format!("{settings}, external_id: 'a&b'"));
    let store = trusted.open("s3://bucket").unwrap();
    let (first, second) = tokio::join!(Box::pin(store.get("a")), Box::pin(store.get("b")));
    assert_eq!([first.unwrap(), second.unwrap()], ["/bucket/a", "/bucket/b"]);
    assert_eq!(requests.load(Ordering::Relaxed), 1);

    let mut request = HttpRequest::new(String::new().into());
    *request.uri_mut() = endpoint.parse().unwrap();
    let response = trusted.aws_client(true).unwrap().send("sqs", "eu-west-1", request).await.unwrap();
    assert_eq!(response.status(), 200, "other services get the role too");

    let untrusted = profile(&format!("{settings}, external_id: wrong")).open("s3://bucket").unwrap();
    let error = untrusted.get("a").await.unwrap_err().summary();
    assert!(error.contains(ROLE) && error.contains("STS returned AccessDenied"), "{error}");
    assert!(!error.contains("session-token"), "{error}");
}
