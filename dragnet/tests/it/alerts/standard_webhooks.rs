//! Verifies delivered webhooks with the reference library of Standard Webhooks.

use std::{env, fs::File, path::PathBuf, process::Command};

use aws_lc_rs::hmac;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde_json::{Value, json};

use super::{
    Fixture, NEEDLE,
    receiver::{Receiver, Request},
};
use crate::cluster::stderr;

const OLD_SECRET: &str = "whsec_b2xkIG9sZCBvbGQgb2xkIG9sZCBvbGQg";
const NEW_SECRET: &str = "whsec_bmV3IG5ldyBuZXcgbmV3IG5ldyBuZXcg";

#[test]
#[ignore = "needs the validators that tools/setup.sh installs"]
fn reference_library_verifies_signatures_also_during_a_rotation() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.write("old", OLD_SECRET);
    fixture.write("new", NEW_SECRET);
    fixture.ok(&format!("alerts add hook --url {}/hook --secret-file old", receiver.origin()));
    fixture.add_files("größe", 2, "needle");
    fixture.push("words", &[NEEDLE]);
    fixture.wait_receipt("hook", [2, 0, 0, 0]);
    fixture.ok("alerts set hook --secret-file new");
    fixture.ok("alerts test hook");

    let requests = receiver.requests("/hook");
    let (before, after) = (&requests[0], requests.last().unwrap());
    let cases = [(before, OLD_SECRET), (before, NEW_SECRET), (after, OLD_SECRET), (after, NEW_SECRET)];
    let cases = cases.map(|(request, secret)| {
        let names = ["webhook-id", "webhook-timestamp", "webhook-signature"];
        let headers: Value = names.into_iter().map(|name| (name, request.header(name))).collect();
        json!({"secret": secret, "headers": headers, "body": request.body})
    });
    fixture.write("requests.json", &json!(cases).to_string());

    let cache = env::var_os("XDG_CACHE_HOME").map_or_else(|| env::home_dir().unwrap().join(".cache"), PathBuf::from);
    let mut validator = Command::new(cache.join("dragnet/tools/validators/bin/python"));
    validator.arg(testkit::package_path("../crates/formats/tests/validators/validate.py")).arg("webhook");
    validator.stdin(File::open(fixture.cluster.dir.path().join("requests.json")).unwrap());
    let output = validator.output().expect("run tools/setup.sh");
    assert!(output.status.success(), "{}", stderr(&output));
    let errors: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(errors, json!([[], ["No matching signature found"], [], []]));
}

/// Verifies the signature as Standard Webhooks specifies, without using Dragnet's code.
pub(super) fn is_signed_with(request: &Request, secret: &str) -> bool {
    let key = BASE64_STANDARD.decode(secret.trim().strip_prefix("whsec_").unwrap()).unwrap();
    let content = format!("{}.{}.{}", request.header("webhook-id"), request.header("webhook-timestamp"), request.body);
    let signature = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), content.as_bytes());
    let expected = format!("v1,{}", BASE64_STANDARD.encode(signature));
    request.header("webhook-signature").split(' ').any(|signature| signature == expected)
}
