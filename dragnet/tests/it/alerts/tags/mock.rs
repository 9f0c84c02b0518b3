//! A mock of STS and of the bucket `files`, with one version of each object and its tags.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard},
};

use testbucket::s3;
use testkit::server::{Reply, Request, Server};
use types::{Digest, Lock as _};

#[derive(Default)]
pub(super) struct Object {
    pub(super) content: &'static str,
    pub(super) version: &'static str,
    /// The `Tag` elements.
    pub(super) tags: String,
    pub(super) writes: u32,
    /// Number of writes of tags after which the version `null` has another ETag. Listings do not show that yet.
    pub(super) replaced_after: Option<u32>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) objects: BTreeMap<String, Object>,
    pub(super) is_suspended: bool,
    pub(super) denies_writes: bool,
    /// The body of each request to STS, which refuses the role `arn:untrusted`.
    pub(super) assumed: Vec<String>,
    /// The session token of each request for tags or versioning.
    pub(super) tokens: Vec<String>,
}

pub(super) struct Mock {
    state: Arc<Mutex<State>>,
    server: Server,
}

impl Mock {
    pub(super) fn start() -> Self {
        let state = Arc::new(Mutex::new(State::default()));
        let shared = Arc::clone(&state);
        Self { state, server: Server::start(move |request| shared.locked().respond(request)) }
    }

    pub(super) fn address(&self) -> String {
        self.server.address.to_string()
    }

    /// Returns the variables that direct all AWS clients here, with dummy keys.
    pub(super) fn environment(&self) -> Vec<(&'static str, &'static str)> {
        let mut variables = s3::environment(self.server.address);
        let origin = format!("http://{}", self.server.address);
        variables.extend(["AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT"].map(|name| (name, origin.clone())));
        variables.push(("AWS_EC2_METADATA_DISABLED", "true".to_owned()));
        variables.into_iter().map(|(name, value)| (name, &*value.leak())).collect()
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.locked()
    }

    pub(super) fn put(&self, key: &str, object: Object) {
        self.state().objects.insert(key.to_owned(), object);
    }

    /// Returns the value of an object's verdict tag, which is empty if there is none.
    pub(super) fn tag(&self, key: &str) -> String {
        between(&self.state().objects[key].tags, "dragnet-verdict</Key><Value>", "<").to_owned()
    }

    /// Replaces all tags of an object.
    pub(super) fn set_tag(&self, key: &str, name: &str, value: &str) {
        self.state().objects.get_mut(key).unwrap().tags = element(name, value);
    }
}

impl State {
    fn respond(&mut self, request: &Request) -> Reply {
        if request.method == "POST" {
            return self.assume_role(request);
        }
        let [is_tagging, is_versioning] = ["tagging", "versioning"].map(|name| request.param(name).is_some());
        if is_tagging || is_versioning {
            self.tokens.push(request.header("x-amz-security-token").to_owned());
        }
        if is_versioning {
            let status = if self.is_suspended { "Suspended" } else { "Enabled" };
            let body = format!("<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>");
            return Reply::new(200, body);
        }
        let Some(key) = request.path.strip_prefix("/files/").filter(|key| !key.is_empty()) else {
            return self.list(request);
        };
        let version = request.param("versionId");
        let Some(object) = self.objects.get_mut(key).filter(|it| version.is_none_or(|id| id == it.version)) else {
            return Reply::error(404, "NoSuchVersion");
        };
        let is_replaced = version == Some("null") && object.replaced_after.is_some_and(|it| it <= object.writes);
        let reply = match request.method.as_str() {
            "PUT" if self.denies_writes => Reply::error(403, "AccessDenied"),
            "PUT" => {
                object.tags = between(&String::from_utf8_lossy(&request.body), "<TagSet>", "</TagSet>").to_owned();
                object.writes += 1;
                Reply::new(200, "")
            }
            _ if is_tagging => Reply::new(200, format!("<Tagging><TagSet>{}</TagSet></Tagging>", object.tags)),
            _ => s3::object(object.content, &etag(if is_replaced { "other" } else { object.content })),
        };
        if object.version == "null" { reply } else { reply.with("x-amz-version-id", object.version) }
    }

    fn list(&self, request: &Request) -> Reply {
        let [prefix, after] = ["prefix", "start-after"].map(|name| request.param(name).unwrap_or_default());
        let listed = self.objects.iter().filter(|(key, _)| key.starts_with(prefix) && key.as_str() > after);
        s3::listing(listed.map(|(key, it)| (key.as_str(), it.content.len(), etag(it.content))), None)
    }

    fn assume_role(&mut self, request: &Request) -> Reply {
        let form = String::from_utf8_lossy(&request.body);
        self.assumed.push(form.to_string());
        let credentials = "<AccessKeyId>role</AccessKeyId><SecretAccessKey>dummy</SecretAccessKey>\
                           <SessionToken>session</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>";
        if form.contains("untrusted") { Reply::error(403, "AccessDenied") } else { Reply::new(200, credentials) }
    }
}

pub(super) fn element(name: &str, value: &str) -> String {
    format!("<Tag><Key>{name}</Key><Value>{value}</Value></Tag>")
}

fn etag(content: &str) -> String {
    format!("\"{}\"", Digest::of(content.as_bytes()).short())
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> &'a str {
    text.split_once(start).and_then(|(_, rest)| rest.split_once(end)).map_or("", |(inner, _)| inner)
}
