//! Tests archive members that have the same name.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;
use types::Digest;

use super::{expect_alerts, hunt, text};
use crate::{
    cluster::{Cluster, eventually},
    web::Web,
};

/// Returns an e-mail whose attachments are all named `scan.bin`.
fn mail(attachments: &[&str]) -> String {
    let mut mail = String::from(
        "From: a@example.com\nTo: b@example.com\nSubject: Scans\nMIME-Version: 1.0\n\
         Content-Type: multipart/mixed; boundary=\"part\"\n\n",
    );
    for content in attachments {
        mail += "--part\nContent-Type: application/octet-stream\nContent-Transfer-Encoding: base64\n\
                 Content-Disposition: attachment; filename=\"scan.bin\"\n\n";
        STANDARD.encode_string(content, &mut mail);
        mail.push('\n');
    }
    mail + "--part--\n"
}

#[test]
fn attachments_with_one_name_have_their_own_alerts_triage_and_pages() {
    let contents = ["needle one", "needle two"];
    let (fixture, receiver) = hunt(Cluster::start_with_web(), &[("scans.eml", &mail(&contents))]);
    let hashes = contents.map(|content| Digest::of(content.as_bytes()).to_string());
    let rows = fixture.rows("");
    let row = |hash: &String| rows.iter().find(|row| row["member"]["sha256"] == *hash).unwrap();
    let ids = hashes.each_ref().map(|hash| text(&row(hash)["id"]));

    fixture.ok(&format!("triage set false_positive {}", ids[0]));
    fixture.touch("scans.eml");
    fixture.settle();
    assert_eq!(fixture.table("--open", &["/id", "/member/sha256"]), json!([[ids[1], hashes[1]]]));
    let alerts = expect_alerts(&receiver, "scans.eml", &["opened", "opened"]);
    assert!(alerts.iter().all(|id| ids.contains(id)), "{alerts:?} are not {ids:?}");

    let web = Web::of(fixture.cluster);
    let admin = web.admin();
    for (id, hash) in ids.iter().zip(&hashes) {
        eventually("the page shows its own attachment", || {
            let page = admin.get(&format!("/tenants/default/findings/{id}")).json();
            if page["member"]["sha256"] == *hash { Ok(()) } else { Err(page) }
        });
    }
}
