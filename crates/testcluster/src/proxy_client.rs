//! Reads Kubernetes objects without starting kubectl.
//!
//! Tests poll several times per second. On 2 cores, starting kubectl for each poll took 14% of the end-to-end tests'
//! CPU time.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

/// Read timeout. When it expires, the caller falls back to kubectl.
const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for the Unix socket of a `kubectl proxy` that has administrator rights.
#[derive(Debug)]
pub(crate) struct ProxyClient {
    socket: PathBuf,
    /// Cache of Kubernetes API discovery, keyed by every name of each resource kind. A cache miss triggers a refresh,
    /// because installing or removing charts changes the set of CRDs.
    kinds: Mutex<HashMap<String, Kind>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Kind {
    api_version: String,
    kind: String,
    plural: String,
    is_namespaced: bool,
}

impl ProxyClient {
    pub(crate) fn new(socket: PathBuf) -> Self {
        Self { socket, kinds: Mutex::default() }
    }

    /// Returns an object in kubectl's JSON format, or `None` if it does not exist.
    ///
    /// # Errors
    /// If the read fails for any other reason. The caller should fall back to kubectl.
    pub(crate) fn get(&self, kind: &str, namespace: &str, name: &str) -> Result<Option<Value>> {
        let path = format!("{}/{}", self.kind(kind)?.path(namespace), escaped(name));
        let (status, body) = http_get(&self.socket, &path, "application/json")?;
        // A 404 that names the object means that the object is missing. Otherwise the kind is missing.
        if status == 404 && body["reason"] == "NotFound" && body["details"]["name"] == name {
            return Ok(None);
        }
        ensure!(status == 200, "GET {path} returned status {status}");
        Ok(Some(body))
    }

    /// Returns the objects of a kind in a namespace, optionally filtered by a label selector, in kubectl's JSON format.
    ///
    /// # Errors
    /// If the read fails. The caller should fall back to kubectl.
    pub(crate) fn list(&self, kind: &str, namespace: &str, selector: Option<&str>) -> Result<Vec<Value>> {
        let kind = self.kind(kind)?;
        let mut path = kind.path(namespace);
        if let Some(selector) = selector {
            path += &format!("?labelSelector={}", escaped(selector));
        }
        let (status, mut body) = http_get(&self.socket, &path, "application/json")?;
        ensure!(status == 200, "GET {path} returned status {status}");
        let Value::Array(mut items) = body["items"].take() else { bail!("the response to GET {path} has no items") };
        // For built-in kinds, the API server omits `apiVersion` and `kind` from the items of a list.
        for item in &mut items {
            item["apiVersion"] = kind.api_version.clone().into();
            item["kind"] = kind.kind.clone().into();
        }
        Ok(items)
    }

    fn kind(&self, name: &str) -> Result<Kind> {
        let cached = |kinds: &HashMap<String, Kind>| kinds.get(name).cloned();
        let mut kinds = self.kinds.lock().expect("the lock should not be poisoned");
        if cached(&kinds).is_none() {
            kinds.clear();
            for root in ["/api", "/apis"] {
                let (status, discovery) = http_get(&self.socket, root, DISCOVERY)?;
                ensure!(status == 200, "GET {root} returned status {status}");
                add_kinds(&mut kinds, &discovery);
            }
        }
        cached(&kinds).with_context(|| format!("unknown kind {name}"))
    }
}

impl Kind {
    fn path(&self, namespace: &str) -> String {
        let root = if self.api_version.contains('/') { "/apis" } else { "/api" };
        let scope = if self.is_namespaced { format!("/namespaces/{}", escaped(namespace)) } else { String::new() };
        format!("{root}/{}{scope}/{}", self.api_version, self.plural)
    }
}

/// Media type for aggregated discovery, which returns all groups, versions and kinds in one response.
const DISCOVERY: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// Adds the resource kinds in a Kubernetes discovery document to `kinds`.
///
/// Name conflicts are resolved as in kubectl. An API group's first version is preferred, the first kind with a name
/// wins, and short names have the lowest priority.
fn add_kinds(kinds: &mut HashMap<String, Kind>, discovery: &Value) {
    let mut short = Vec::new();
    for group in array(&discovery["items"]) {
        let group_name = text(&group["metadata"]["name"]);
        let mut seen_plurals = Vec::new();
        for version in array(&group["versions"]) {
            let api_version = [group_name, text(&version["version"])].map(str::to_owned);
            let api_version = api_version.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("/");
            for resource in array(&version["resources"]) {
                let plural = text(&resource["resource"]);
                if seen_plurals.contains(&plural) {
                    continue;
                }
                seen_plurals.push(plural);
                let kind = Kind {
                    api_version: api_version.clone(),
                    kind: text(&resource["responseKind"]["kind"]).to_owned(),
                    plural: plural.to_owned(),
                    is_namespaced: resource["scope"] == "Namespaced",
                };
                let names = [plural, text(&resource["singularResource"])].map(str::to_owned);
                for name in names.into_iter().chain([kind.kind.to_lowercase(), format!("{plural}.{group_name}")]) {
                    kinds.entry(name).or_insert_with(|| kind.clone());
                }
                short.extend(array(&resource["shortNames"]).map(|name| (text(name).to_owned(), kind.clone())));
            }
        }
    }
    for (name, kind) in short {
        kinds.entry(name).or_insert(kind);
    }
}

fn array(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn escaped(text: &str) -> String {
    let escape = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'.' | b'_' | b'~' => char::from(byte).to_string(),
        other => format!("%{other:02X}"),
    };
    text.bytes().map(escape).collect()
}

/// Sends a GET and returns the status and body. Uses HTTP/1.0, so the response ends when the connection closes.
fn http_get(socket: &Path, path: &str, accept: &str) -> Result<(u16, Value)> {
    let mut stream =
        UnixStream::connect(socket).with_context(|| format!("failed to connect to {}", socket.display()))?;
    stream.set_read_timeout(Some(READ_TIMEOUT))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\nAccept: {accept}\r\n\r\n")?;
    let mut response = Vec::new();
    stream.read_to_end(&mut response).with_context(|| format!("failed to read the response to GET {path}"))?;
    parse(&response).with_context(|| format!("failed to parse the response to GET {path}"))
}

fn parse(response: &[u8]) -> Result<(u16, Value)> {
    let end = response.windows(4).position(|window| window == b"\r\n\r\n").context("the headers are incomplete")?;
    let head = std::str::from_utf8(&response[..end]).context("the headers are not UTF-8")?;
    let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).context("the status is missing")?;
    let body = serde_json::from_slice(&response[end + 4..]).context("the body is not JSON")?;
    Ok((status, body))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn discovered() -> HashMap<String, Kind> {
        let resource = |plural: &str, singular: &str, kind: &str, scope: &str, short: &[&str]| {
            json!({ "resource": plural, "singularResource": singular, "responseKind": { "kind": kind }, "scope": scope,
                "shortNames": short })
        };
        let pods = resource("pods", "pod", "Pod", "Namespaced", &["po"]);
        let nodes = resource("nodes", "node", "Node", "Cluster", &["no"]);
        let core =
            json!({ "items": [{ "metadata": {}, "versions": [{ "version": "v1", "resources": [pods, nodes] }] }] });
        let measured = resource("pods", "pod", "PodMetrics", "Namespaced", &[]);
        let corpora = resource("corpora", "corpus", "Corpus", "Namespaced", &["po"]);
        let older = resource("corpora", "corpus", "OldCorpus", "Namespaced", &[]);
        let groups = json!({ "items": [
            { "metadata": { "name": "metrics.k8s.io" }, "versions": [{ "version": "v1", "resources": [measured] }] },
            { "metadata": { "name": "dragnet.dev" }, "versions": [
                { "version": "v1", "resources": [corpora] }, { "version": "v1alpha1", "resources": [older] }] },
        ] });
        let mut kinds = HashMap::new();
        add_kinds(&mut kinds, &core);
        add_kinds(&mut kinds, &groups);
        kinds
    }

    #[test]
    fn a_kind_is_found_by_each_of_its_names() {
        let kinds = discovered();
        for name in ["pods", "pod", "po", "pods."] {
            assert_eq!(kinds[name].path("here"), "/api/v1/namespaces/here/pods", "{name}");
        }
        assert_eq!(kinds["no"].path("here"), "/api/v1/nodes");
        for name in ["corpora", "corpus", "corpora.dragnet.dev"] {
            assert_eq!(kinds[name].path("here"), "/apis/dragnet.dev/v1/namespaces/here/corpora", "{name}");
        }
        assert_eq!(kinds["pods.metrics.k8s.io"].kind, "PodMetrics");
    }

    #[test]
    fn selectors_are_escaped() {
        assert_eq!(escaped("app in (a,b),x!=y_1"), "app%20in%20%28a%2Cb%29%2Cx%21%3Dy_1");
    }

    #[test]
    fn parses_responses_and_rejects_truncated_ones() {
        let response = b"HTTP/1.0 404 Not Found\r\nContent-Type: application/json\r\n\r\n{\"reason\":\"NotFound\"}";
        assert_eq!(parse(response).unwrap(), (404, json!({ "reason": "NotFound" })));
        for truncated in [&response[..20], &response[..response.len() - 1], b"HTTP/1.0\r\n\r\n{}"] {
            assert!(parse(truncated).is_err());
        }
    }
}
