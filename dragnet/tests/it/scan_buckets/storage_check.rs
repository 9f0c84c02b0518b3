//! Tests `dragnet storage check` with directories and scripted buckets.

use std::{fs, process::Output};

use serde_json::Value;
use testkit::server::Reply;

use super::{
    Fixture,
    fake::{listing, serve, unchanged},
};
use crate::cluster::{PROGRAM, stdout};

fn run(fixture: &Fixture, args: &[&str]) -> Output {
    fixture.command(PROGRAM).args(["storage", "check"]).args(args).output().unwrap()
}

/// Returns the report, and the name and status of each check. Asserts that the exit code and the remedies fit them.
fn check(fixture: &Fixture, args: &[&str]) -> (Value, String) {
    let output = run(fixture, &[args, &["--json"]].concat());
    let report: Value = serde_json::from_str(&stdout(&output)).unwrap_or_else(|_| panic!("{output:?}"));
    let checks = report["checks"].as_array().unwrap();
    assert!(checks.iter().all(|check| (check["status"] == "failed") == check["remedy"].is_string()), "{report}");
    let is_ok = checks.iter().all(|check| check["status"] != "failed");
    assert_eq!((output.status.code(), report["ok"].as_bool()), (Some(i32::from(!is_ok)), Some(is_ok)), "{output:?}");
    let status = |check: &Value| format!("{} {}", check["name"].as_str().unwrap(), check["status"].as_str().unwrap());
    let statuses = checks.iter().map(status).collect::<Vec<_>>().join(", ");
    (report, statuses)
}

/// Answers for a bucket with 2 objects. Returns `second_page` for a request with a token.
fn two_objects(request: &str, second_page: &[(&str, usize)]) -> Reply {
    if request.contains("continuation-token=") {
        listing(second_page, false)
    } else if request.contains("max-keys=1") {
        listing(&[("in/a", 1)], true)
    } else if request.contains("list-type=2") {
        listing(&[("in/a", 1), ("in/b", 1)], false)
    } else {
        unchanged("x")
    }
}

#[test]
fn directory_is_written_only_on_request_and_is_cleaned_up() {
    let fixture = Fixture::new(Vec::new());
    let modified = || fs::metadata(&fixture.dir).unwrap().modified().unwrap();
    let before = modified();
    assert_eq!(check(&fixture, &["."]).1, "list ok, read ok");
    assert_eq!(modified(), before);

    let url = format!("file://{}", fixture.dir.path().display());
    let (_, statuses) = check(&fixture, &[&url, "--cluster-storage"]);
    assert_eq!(statuses, "list ok, read ok, write ok, conditional writes ok, delete ok");
    assert_eq!(check(&fixture, &["missing", "--cluster-storage"]).1, "open failed");
    assert_eq!(fs::read_dir(&fixture.dir).unwrap().count(), 1);
}

#[test]
fn bucket_passes_with_a_second_page() {
    let fixture = serve(|request| two_objects(request, &[("in/b", 1)]));
    let output = run(&fixture, &["s3://samples/in"]);
    let expected = "identity: access key test\n\
                    ok       list                listed 2 files\n\
                    ok       second page         listed 2 pages\n\
                    ok       read                read a\n\
                    s3://samples/in works as a corpus\n";
    assert_eq!((output.status.code(), &*stdout(&output)), (Some(0), expected), "{output:?}");
}

#[test]
fn incomplete_or_repeated_second_page_fails() {
    let incomplete = serve(|request| two_objects(request, &[]));
    let repeated = serve(|request| two_objects(request, &[("in/a", 1), ("in/b", 1)]));
    for fixture in [incomplete, repeated] {
        assert_eq!(check(&fixture, &["s3://samples/in"]).1, "list ok, second page failed, read ok");
    }
}

#[test]
fn denied_request_names_the_permission() {
    let no_list = serve(|_| Reply::error(403, "AccessDenied"));
    let no_read = serve(|request| match request.contains("list-type=2") {
        true => two_objects(request, &[("in/b", 1)]),
        false => Reply::error(403, "AccessDenied"),
    });
    for (fixture, index, permission) in [(no_list, 0, "s3:ListBucket"), (no_read, 2, "s3:GetObject")] {
        let (report, _) = check(&fixture, &["s3://samples/in"]);
        assert!(report["checks"][index]["remedy"].as_str().is_some_and(|it| it.contains(permission)), "{report}");
    }
}

#[test]
fn profile_selects_the_identity_and_the_tenants() {
    let fixture = serve(|request| two_objects(request, &[("in/b", 1)]));
    let (_, endpoint) = fixture.variables.iter().find(|(name, _)| *name == "AWS_ENDPOINT").unwrap();
    let profile = format!(
        "profiles: [{{prefix: 's3://samples', tenants: [red], endpoint: '{endpoint}', allow_http: true, \
         credentials_dir: .}}]"
    );
    for (file, text) in [("profiles.yaml", &*profile), ("AWS_ACCESS_KEY_ID", "lab"), ("AWS_SECRET_ACCESS_KEY", "hush")]
    {
        fs::write(fixture.dir.path().join(file), text).unwrap();
    }
    let as_tenant = |name| check(&fixture, &["s3://samples/in", "--storage-profiles=profiles.yaml", "--tenant", name]);
    let (report, statuses) = as_tenant("red");
    assert_eq!(statuses, "list ok, second page ok, read ok");
    assert_eq!(report["identity"], "access key lab (storage profile s3://samples)");
    assert_eq!(as_tenant("blue").1, "open failed");
}

#[test]
fn secret_in_a_url_is_not_printed() {
    let fixture = serve(|_| Reply::error(403, "AccessDenied"));
    for url in ["s3://id:hush@samples", "s3://samples/in?sig=hush"] {
        let output = run(&fixture, &[url]);
        assert!(output.status.code() == Some(1) && !format!("{output:?}").contains("hush"), "{output:?}");
    }
}

#[test]
fn url_that_would_misplace_the_test_objects_is_refused() {
    let fixture = serve(|_| Reply::error(403, "AccessDenied"));
    for url in ["s3://samples/c#", "s3://samples/in#1", "s3://samples/in ", "s3://samples/in /"] {
        let output = run(&fixture, &[url, "--cluster-storage"]);
        assert!(output.status.code() == Some(1) && format!("{output:?}").contains("%23 and %20"), "{output:?}");
    }
}

#[test]
fn malformed_bucket_url_names_the_expected_form() {
    let fixture = serve(|_| Reply::error(403, "AccessDenied"));
    let (report, statuses) = check(&fixture, &["s3://samples//in"]);
    assert_eq!(statuses, "open failed");
    assert!(report["checks"][0]["detail"].as_str().is_some_and(|it| it.contains("s3://BUCKET/PREFIX")), "{report}");
}
