//! Serves the embedded bundle of the web UI.

use std::{io::Write as _, sync::OnceLock};

use axum::{
    http::{HeaderMap, Method, StatusCode, Uri, header},
    response::{IntoResponse as _, Response},
};
use flate2::{Compression, write::GzEncoder};
use types::Digest;

use crate::{ApiError, ErrorCode, login::random_bytes};

const INDEX: &str = include_str!("../ui/dist/index.html");
const NONCE_PLACEHOLDER: &str = "__CSP_NONCE__";

/// A static file of the web UI. File names stay the same between releases, so browsers must revalidate a cached file on
/// each use.
struct Asset {
    path: &'static str,
    content_type: &'static str,
    bytes: &'static [u8],
    etag: OnceLock<String>,
    /// The gzip-compressed content, or `None` if compression does not make the file smaller.
    gzip: OnceLock<Option<Vec<u8>>>,
}

macro_rules! asset {
    ($path:literal, $content_type:literal) => {
        Asset {
            path: $path,
            content_type: $content_type,
            bytes: include_bytes!(concat!("../ui/dist", $path)),
            etag: OnceLock::new(),
            gzip: OnceLock::new(),
        }
    };
}

static ASSETS: [Asset; 7] = [
    asset!("/assets/app.css", "text/css; charset=utf-8"),
    asset!("/assets/app.js", "text/javascript; charset=utf-8"),
    asset!("/assets/editor.js", "text/javascript; charset=utf-8"),
    asset!("/assets/inter.woff2", "font/woff2"),
    asset!("/assets/mono.woff2", "font/woff2"),
    asset!("/favicon.svg", "image/svg+xml"),
    asset!("/licenses.txt", "text/plain; charset=utf-8"),
];

/// Handles a request that matches no route. The UI is a single-page application with client-side routing, so most paths
/// return the same page.
pub(crate) async fn serve(method: Method, uri: Uri, headers: HeaderMap) -> Result<Response, ApiError> {
    let path = uri.path();
    if path == "/api" || path.starts_with("/api/") {
        return Err(ApiError::not_found("the API has no such path; see /api/v1/openapi.json"));
    }
    if method != Method::GET && method != Method::HEAD {
        let error = ApiError::new(ErrorCode::MethodNotAllowed, "method not allowed; API paths start with /api/v1");
        return Ok(([(header::ALLOW, "GET,HEAD")], error).into_response());
    }
    match ASSETS.iter().find(|asset| asset.path == path) {
        // Use a blocking thread, because the first request for an asset compresses it.
        Some(asset) => Ok(tokio::task::spawn_blocking(move || asset.respond(&headers)).await?),
        None if path.starts_with("/assets/") => Err(ApiError::not_found("the UI has no such file")),
        None => page(),
    }
}

/// Returns the UI's HTML page with a Content Security Policy. The policy includes a nonce, which allows the rule editor
/// to add a style element.
fn page() -> Result<Response, ApiError> {
    let nonce = hex::encode(random_bytes::<16>()?);
    let policy = format!(
        "default-src 'none'; script-src 'self'; style-src 'self' 'nonce-{nonce}'; font-src 'self'; \
         img-src 'self' data:; connect-src 'self'; base-uri 'none'; form-action 'self'; frame-ancestors 'none'"
    );
    let headers = [(header::CONTENT_TYPE, "text/html; charset=utf-8"), (header::CONTENT_SECURITY_POLICY, &policy)];
    Ok((headers, INDEX.replace(NONCE_PLACEHOLDER, &nonce)).into_response())
}

impl Asset {
    fn respond(&'static self, request: &HeaderMap) -> Response {
        // The ETag is weak because the gzip and uncompressed responses share it.
        let etag = self.etag.get_or_init(|| format!("W/\"{}\"", Digest::of(self.bytes).short())).as_str();
        let caching = [(header::ETAG, etag), (header::CACHE_CONTROL, "no-cache"), (header::VARY, "Accept-Encoding")];
        if list(request, header::IF_NONE_MATCH).any(|tag| tag == etag) {
            return (StatusCode::NOT_MODIFIED, caching).into_response();
        }
        let content_type = [(header::CONTENT_TYPE, self.content_type)];
        if list(request, header::ACCEPT_ENCODING).any(is_gzip)
            && let Some(gzip) = self.gzip.get_or_init(|| compress(self.bytes))
        {
            return (caching, content_type, [(header::CONTENT_ENCODING, "gzip")], gzip.as_slice()).into_response();
        }
        (caching, content_type, self.bytes).into_response()
    }
}

/// Returns the elements of a comma-separated header.
fn list(headers: &HeaderMap, name: header::HeaderName) -> impl Iterator<Item = &str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

/// Returns whether an element of `Accept-Encoding` allows gzip.
fn is_gzip(coding: &str) -> bool {
    let (name, weight) = coding.split_once(';').unwrap_or((coding, "q=1"));
    name.trim() == "gzip" && weight.trim().trim_start_matches("q=").parse().is_ok_and(|weight: f32| weight > 0.0)
}

fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).ok()?;
    encoder.finish().ok().filter(|gzip| gzip.len() < bytes.len())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, fs};

    use super::*;

    #[test]
    fn every_file_of_the_bundle_is_embedded() {
        let dist = testkit::package_path("ui/dist");
        let entries = [dist.clone(), dist.join("assets")].into_iter().flat_map(|dir| fs::read_dir(dir).unwrap());
        let files = entries.map(|entry| entry.unwrap().path()).filter(|path| path.is_file());
        let built: BTreeSet<_> =
            files.map(|path| format!("/{}", path.strip_prefix(&dist).unwrap().display())).collect();
        let embedded = ASSETS.iter().map(|asset| asset.path).chain(["/index.html"]).map(str::to_owned).collect();
        assert_eq!(built, embedded);
        assert!(INDEX.contains(NONCE_PLACEHOLDER));
    }
}
