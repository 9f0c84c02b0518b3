//! Fakes of the Cloud Storage XML API and of the GKE metadata server.
//!
//! Based on <https://cloud.google.com/storage/docs/xml-api/reference-methods>,
//! <https://cloud.google.com/storage/docs/request-preconditions>, <https://cloud.google.com/storage/docs/transcoding>
//! and <https://cloud.google.com/kubernetes-engine/docs/concepts/workload-identity>.

use std::{collections::BTreeMap, sync::Mutex};

use testkit::server::{Reply, Request, serve};
use types::Lock as _;

use super::{CONTENT, UNUSUAL_KEY};

const TOKEN: &str = "ya29.of-the-pod";
const LAST_MODIFIED: &str = "Wed, 23 Dec 2026 07:00:00 GMT";

#[derive(Default)]
struct Bucket {
    /// Content and generation.
    objects: BTreeMap<String, (Vec<u8>, u64)>,
    parts: BTreeMap<u32, Vec<u8>>,
    generation: u64,
}

pub(super) fn start() -> String {
    let mut bucket = Bucket { generation: 1_798_000_000_000_000, ..Bucket::default() };
    bucket.write(&format!("dragnet/{UNUSUAL_KEY}"), CONTENT.to_vec());
    let bucket = Mutex::new(bucket);
    serve(move |request| {
        if request.path == "/computeMetadata/v1/instance/service-accounts/default/token" {
            return match request.header("metadata-flavor") {
                "Google" => {
                    let token = format!(r#"{{"access_token":"{TOKEN}","expires_in":3599,"token_type":"Bearer"}}"#);
                    Reply::new(200, token).with("Metadata-Flavor", "Google")
                }
                _ => Reply::new(403, "Missing Metadata-Flavor:Google header."),
            };
        }
        if request.header("authorization") != format!("Bearer {TOKEN}") {
            return Reply::error(401, "AuthenticationRequired");
        }
        bucket.locked().respond(request)
    })
}

impl Bucket {
    fn write(&mut self, key: &str, content: Vec<u8>) -> Reply {
        self.generation += 1;
        self.objects.insert(key.to_owned(), (content, self.generation));
        self.object_reply(200, self.generation, b"")
    }

    fn object_reply(&self, status: u16, generation: u64, body: &[u8]) -> Reply {
        let reply = Reply::new(status, body).with("ETag", format!("\"{generation:032x}\""));
        reply.with("x-goog-generation", generation.to_string()).with("Last-Modified", LAST_MODIFIED)
    }

    fn respond(&mut self, request: &Request) -> Reply {
        let Some(key) = request.path.strip_prefix("/bucket/") else { return self.list(request) };
        let existing = self.objects.get(key).map(|(_, generation)| *generation);
        let expected = request.header("x-goog-if-generation-match");
        if !expected.is_empty() && expected != existing.unwrap_or(0).to_string() {
            return Reply::error(412, "PreconditionFailed");
        }
        let part = request.param("partNumber").map(|number| number.parse().unwrap());
        match (&*request.method, part, existing) {
            ("PUT", Some(part), _) => {
                self.parts.insert(part, request.body.clone());
                Reply::new(200, "").with("ETag", format!("\"part-{part}\""))
            }
            ("PUT", None, _) => match request.header("x-goog-copy-source") {
                "" => self.write(key, request.body.clone()),
                source => {
                    let source = percent_encoding::percent_decode_str(source).decode_utf8().unwrap().into_owned();
                    let (content, _) = self.objects[source.strip_prefix("bucket/").unwrap()].clone();
                    self.write(key, content)
                }
            },
            ("POST", _, _) if request.param("uploads").is_some() => Reply::new(
                200,
                "<InitiateMultipartUploadResult><Bucket>bucket</Bucket><Key>-</Key><UploadId>one</UploadId>\
                 </InitiateMultipartUploadResult>",
            ),
            ("POST", _, _) => {
                let whole = std::mem::take(&mut self.parts).into_values().collect::<Vec<_>>().concat();
                let response = self.write(key, whole);
                let body = "<CompleteMultipartUploadResult><Location>-</Location><Bucket>bucket</Bucket><Key>-</Key>\
                            <ETag>\"whole\"</ETag></CompleteMultipartUploadResult>";
                Reply { body: body.into(), ..response }
            }
            (_, _, None) => Reply::error(404, "NoSuchKey"),
            ("DELETE", _, Some(_)) => {
                self.objects.remove(key);
                Reply::new(204, "")
            }
            (_, _, Some(generation)) => {
                let tag = format!("\"{generation:032x}\"");
                if ![&*tag, ""].contains(&request.header("if-match")) {
                    return Reply::error(412, "PreconditionFailed");
                }
                // This object is stored gzipped, and is decompressed unless the client accepts gzip.
                if key.ends_with(UNUSUAL_KEY) && request.method == "GET" && request.header("accept-encoding") != "gzip"
                {
                    return self.object_reply(200, generation, b"unpacked");
                }
                let Reply { status, headers, body, .. } = Reply::content(request, &self.objects[key].0);
                let mut response = self.object_reply(status, generation, &body);
                response.headers.extend(headers);
                response
            }
        }
    }

    fn list(&self, request: &Request) -> Reply {
        assert_eq!((&*request.path, request.param("list-type")), ("/bucket", Some("2")));
        let prefix = request.param("prefix").unwrap_or_default();
        let contents = self.objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, (content, number))| {
            format!(
                "<Contents><Key>{key}</Key><Generation>{number}</Generation><MetaGeneration>1</MetaGeneration>\
                 <LastModified>2026-12-23T07:00:00.123Z</LastModified><ETag>\"{number:032x}\"</ETag><Size>{}</Size></Contents>",
                content.len()
            )
        });
        let contents: String = contents.collect();
        Reply::new(
            200,
            format!(
                "<?xml version='1.0' encoding='UTF-8'?><ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>\
                 <Name>bucket</Name><Prefix>{prefix}</Prefix><IsTruncated>false</IsTruncated>{contents}</ListBucketResult>"
            ),
        )
    }
}
