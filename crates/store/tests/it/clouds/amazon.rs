//! Fakes of the EKS Pod Identity agent and of a bucket that accepts only the keys it issues.
//!
//! Based on <https://docs.aws.amazon.com/eks/latest/userguide/pod-id-how-it-works.html>. IRSA needs STS over HTTPS, and
//! is tested in `kv-server/tests/it/web_identity.rs`.

use std::{collections::BTreeMap, sync::Mutex};

use testkit::server::{Reply, Request, serve};

pub(super) const SERVICE_ACCOUNT_TOKEN: &str = "ey.of-the-cluster";
pub(super) const KEY: &str = "ASIAOFTHEPOD";
pub(super) const TOKEN: &str = "session-of-the-pod";
const EXPIRATION: &str = "2999-01-01T00:00:00Z";

pub(super) fn start() -> String {
    let objects = Mutex::new(BTreeMap::new());
    serve(move |request| {
        if request.path == "/v1/credentials" {
            return match request.header("authorization") == SERVICE_ACCOUNT_TOKEN {
                true => Reply::new(200, keys()),
                false => Reply::new(400, "Access Denied"),
            };
        }
        respond(&objects, request)
    })
}

fn keys() -> String {
    let fields = [("AccessKeyId", KEY), ("SecretAccessKey", "secret"), ("Token", TOKEN), ("Expiration", EXPIRATION)];
    let fields = fields.map(|(name, value)| format!("\"{name}\":\"{value}\""));
    format!("{{{}}}", fields.join(","))
}

fn respond(objects: &Mutex<BTreeMap<String, Vec<u8>>>, request: &Request) -> Reply {
    let is_signed = request.header("authorization").contains(&format!("Credential={KEY}/"));
    if !is_signed || request.header("x-amz-security-token") != TOKEN {
        return Reply::error(403, "AccessDenied");
    }
    let mut objects = objects.lock().unwrap();
    let reply = match &*request.method {
        "PUT" => {
            objects.insert(request.path.clone(), request.body.clone());
            Reply::new(200, "")
        }
        _ => Reply::content(request, &objects[&request.path]),
    };
    reply.with("ETag", "\"one\"")
}
