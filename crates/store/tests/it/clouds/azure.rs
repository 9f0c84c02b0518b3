//! Fakes of the Azure Blob service REST API and of the workload identity token exchange.
//!
//! Based on <https://learn.microsoft.com/en-us/rest/api/storageservices/blob-service-rest-api>, its error codes, and
//! <https://azure.github.io/azure-workload-identity/docs/>.

use std::{collections::BTreeMap, sync::Mutex};

use testkit::server::{Reply, Request, serve};
use types::Lock as _;

use super::{CONTENT, UNUSUAL_KEY};

pub(super) const SERVICE_ACCOUNT_TOKEN: &str = "ey.of-the-cluster";
pub(super) const CLIENT: &str = "11111111-2222-3333-4444-555555555555";
pub(super) const TENANT: &str = "66666666-7777-8888-9999-000000000000";
const TOKEN: &str = "ey.of-the-pod";
const LAST_MODIFIED: &str = "Wed, 23 Dec 2026 07:00:00 GMT";

#[derive(Default)]
struct Container {
    /// Content and ETag by key.
    blobs: BTreeMap<String, (Vec<u8>, String)>,
    blocks: BTreeMap<String, Vec<u8>>,
    changes: u64,
}

pub(super) fn start() -> String {
    let mut container = Container::default();
    container.write(&format!("dragnet/{UNUSUAL_KEY}"), CONTENT.to_vec());
    let container = Mutex::new(container);
    serve(move |request| {
        if request.path == format!("/{TENANT}/oauth2/v2.0/token") {
            let form: BTreeMap<_, _> = url::form_urlencoded::parse(&request.body).into_owned().collect();
            let is_pod = form["client_id"] == CLIENT && form["client_assertion"] == SERVICE_ACCOUNT_TOKEN;
            let is_for_storage = form["scope"] == "https://storage.azure.com/.default";
            return match is_pod && is_for_storage && form["grant_type"] == "client_credentials" {
                true => {
                    Reply::new(200, format!(r#"{{"token_type":"Bearer","expires_in":3599,"access_token":"{TOKEN}"}}"#))
                }
                false => Reply::new(400, r#"{"error":"invalid_client"}"#),
            };
        }
        if request.header("authorization") != format!("Bearer {TOKEN}") || request.header("x-ms-version").is_empty() {
            return Reply::error(401, "NoAuthenticationInformation");
        }
        container.locked().respond(request)
    })
}

impl Container {
    fn write(&mut self, key: &str, content: Vec<u8>) -> Reply {
        self.changes += 1;
        let tag = format!("0x8DE{:012X}", self.changes);
        self.blobs.insert(key.to_owned(), (content, tag.clone()));
        Reply::new(201, "").with("ETag", format!("\"{tag}\"")).with("Last-Modified", LAST_MODIFIED)
    }

    fn respond(&mut self, request: &Request) -> Reply {
        match request.param("comp") {
            Some("list") => return self.list(request),
            Some("batch") => return self.delete(request),
            _ => {}
        }
        let key = request.path.strip_prefix("/container/").unwrap();
        let existing = self.blobs.get(key).map(|(_, tag)| format!("\"{tag}\""));
        let expected = request.header("if-match");
        if !expected.is_empty() && Some(expected) != existing.as_deref() {
            return Reply::error(412, "ConditionNotMet");
        }
        if request.header("if-none-match") == "*" && existing.is_some() {
            return Reply::error(409, "BlobAlreadyExists");
        }
        match (&*request.method, request.param("comp"), existing) {
            ("PUT", Some("block"), _) => {
                self.blocks.insert(request.query["blockid"].clone(), request.body.clone());
                Reply::new(201, "")
            }
            ("PUT", Some("blocklist"), _) => {
                let list = String::from_utf8(request.body.clone()).unwrap();
                let ids = list.split("<Uncommitted>").skip(1).map(|rest| rest.split('<').next().unwrap());
                let content = ids.map(|id| self.blocks[id].clone()).collect::<Vec<_>>().concat();
                self.write(key, content)
            }
            ("PUT", _, _) if request.header("x-ms-blob-type") != "BlockBlob" => {
                Reply::error(400, "MissingRequiredHeader")
            }
            ("PUT", _, _) => self.write(key, request.body.clone()),
            (_, _, None) => Reply::error(404, "BlobNotFound"),
            (_, _, Some(tag)) => {
                let reply = Reply::content(request, &self.blobs[key].0);
                reply.with("ETag", tag).with("Last-Modified", LAST_MODIFIED).with("x-ms-blob-type", "BlockBlob")
            }
        }
    }

    /// Lists blobs. ETags are unquoted in listings.
    fn list(&self, request: &Request) -> Reply {
        assert_eq!((&*request.path, request.param("restype")), ("/container", Some("container")));
        let prefix = request.param("prefix").unwrap_or_default();
        let blobs = self.blobs.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(key, (content, tag))| {
            format!(
                "<Blob><Name>{key}</Name><Properties><Creation-Time>{LAST_MODIFIED}</Creation-Time><Last-Modified>{LAST_MODIFIED}</Last-Modified>\
                 <Etag>{tag}</Etag><Content-Length>{}</Content-Length><Content-Type>application/octet-stream</Content-Type>\
                 <BlobType>BlockBlob</BlobType></Properties></Blob>",
                content.len()
            )
        });
        let blobs: String = blobs.collect();
        Reply::new(
            200,
            format!(
                "<?xml version=\"1.0\" encoding=\"utf-8\"?><EnumerationResults ContainerName=\"container\"><Prefix>{prefix}</Prefix>\
                 <Blobs>{blobs}</Blobs><NextMarker /></EnumerationResults>"
            ),
        )
    }

    /// Handles a batch delete, with one response per sub-request.
    fn delete(&mut self, request: &Request) -> Reply {
        let body = String::from_utf8(request.body.clone()).unwrap();
        let mut responses = String::new();
        for (number, line) in body.lines().filter(|line| line.starts_with("DELETE ")).enumerate() {
            let path = line.split(' ').nth(1).unwrap();
            let path = percent_encoding::percent_decode_str(path).decode_utf8().unwrap();
            let existed = self.blobs.remove(path.strip_prefix("/container/").unwrap()).is_some();
            let status = if existed { "202 Accepted" } else { "404 The specified blob does not exist." };
            responses += &format!(
                "--batchresponse_one\r\nContent-Type: application/http\r\nContent-ID: {number}\r\n\r\nHTTP/1.1 {status}\r\n\
                 x-ms-version: 2023-11-03\r\n\r\n\r\n"
            );
        }
        let body = format!("{responses}--batchresponse_one--\r\n");
        Reply::new(202, body).with("Content-Type", "multipart/mixed; boundary=batchresponse_one")
    }
}
