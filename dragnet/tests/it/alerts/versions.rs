//! Tests the verdicts of objects that are overwritten during their scan, and then get their first content back.

use std::sync::Mutex;

use testbucket::s3::{environment, listing, object};
use testkit::server::{Reply, Request, Server};
use types::{Digest, Lock as _};

use super::{Fixture, NEEDLE};
use crate::cluster::Cluster;

/// An object that gets version 2 just before its first download, and version 3 after some downloads of that.
struct Upload {
    key: &'static str,
    /// The content of versions 1 and 3.
    content: &'static str,
    interim: &'static str,
    interim_downloads: u32,
    version: u32,
}

impl Upload {
    fn current(&self) -> &'static str {
        if self.version == 2 { self.interim } else { self.content }
    }

    fn etag(&self) -> String {
        format!("\"{}\"", Digest::of(self.current().as_bytes()).short())
    }

    fn read(&mut self, request: &Request) -> Reply {
        let is_download = request.method == "GET";
        self.version += u32::from(is_download && self.version == 1);
        if request.headers.get("if-match").is_some_and(|wanted| *wanted != self.etag()) {
            return Reply::new(412, "");
        }
        let reply = object(self.current(), &self.etag()).with("x-amz-version-id", self.version.to_string());
        if !is_download || self.version != 2 {
            return reply;
        }
        self.interim_downloads -= 1;
        self.version += u32::from(self.interim_downloads == 0);
        reply.with("last-modified", "Sat, 23 Nov 2024 20:00:00 GMT")
    }
}

fn respond(uploads: &mut [Upload], request: &Request) -> Reply {
    let key = request.path.trim_start_matches("/files").trim_start_matches('/');
    if !key.is_empty() {
        return uploads.iter_mut().find(|it| it.key == key).map_or_else(|| Reply::new(404, ""), |it| it.read(request));
    }
    let [prefix, after] = ["prefix", "start-after"].map(|name| request.param(name).unwrap_or_default());
    let listed = uploads.iter().filter(|it| it.key.starts_with(prefix) && it.key > after);
    listing(listed.map(|it| (it.key, it.current().len(), it.etag())), None)
}

#[test]
fn restored_content_has_its_own_verdict() {
    // A scan's second download of an unlisted version is the copy that it scans.
    let uploads =
        [("harmless", "letter", "needle", 2), ("matching", "needle", "letter", 2), ("quick", "letter", "parcel", 1)];
    let uploads = Mutex::new(uploads.map(|(key, content, interim, interim_downloads)| Upload {
        key,
        content,
        interim,
        interim_downloads,
        version: 1,
    }));
    let server = Server::start(move |request| respond(uploads.locked().as_mut_slice(), request));
    let cluster = Cluster::start_configured(|cluster| {
        cluster.env = environment(server.address).into_iter().map(|(name, value)| (name, &*value.leak())).collect();
    });
    let fixture = Fixture { cluster };
    fixture.push("gate", &[NEEDLE]);
    fixture.ok("corpus add files s3://files --gating-ruleset gate --list-every 1s");

    for (key, verdict) in [("quick", "clean"), ("harmless", "clean"), ("matching", "matched")] {
        assert_eq!(fixture.verdict(&format!("{key} --version-id 3 --wait 1m")), verdict, "{key}");
    }
}
