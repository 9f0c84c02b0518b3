//! Downloads a rule file, a hash list or a ZIP archive. A worker opens compressed files and documents.

use std::collections::BTreeMap;

use outbound::{Client, FeedCredentials, Reach, RequestError, Url, parse_url};
use reqwest::{
    Response, StatusCode,
    header::{ETAG, IF_NONE_MATCH, LOCATION},
};
use service::budget::{self, MIB};
use types::Digest;

use crate::{CachedDownload, Content, FetchError, Fetched, Request, fetch::blocking, token::PlacedToken};

const MAX_REDIRECTS: usize = 5;
const MAX_ETAG_BYTES: usize = 256;
/// The magic numbers of a non-empty and of an empty ZIP archive.
const ZIP_MAGIC: [&[u8]; 2] = [b"PK\x03\x04", b"PK\x05\x06"];

pub(crate) async fn fetch(url: &str, request: &Request<'_>) -> Result<Fetched, FetchError> {
    let token = PlacedToken::of(request);
    let secret_url = token.as_ref().map_or_else(|| Ok(parse_url(url)?), |token| token.insert_into(url))?;
    let url = parse_url(url)?;
    let cached = request.cached.filter(|cached| request.known.contains(&cached.revision));
    let response = follow_redirects(secret_url, request, cached).await?;
    match (response.status(), cached) {
        (StatusCode::OK, _) => {}
        (StatusCode::NOT_MODIFIED, Some(cached)) => {
            let revision = cached.revision.clone();
            return Ok(Fetched { revision, content: Content::Known, cached: Some(cached.clone()) });
        }
        (StatusCode::UNAUTHORIZED, _) => return Err(FetchError::Unauthorized),
        (status, _) => return Err(FetchError::Status(status)),
    }
    let etag = response.headers().get(ETAG).and_then(|etag| etag.to_str().ok());
    let etag = etag.filter(|etag| etag.len() <= MAX_ETAG_BYTES).map(str::to_owned);
    let body = read_body(response, request.limits.download_bytes).await?;
    let body = match token {
        Some(token) => token.mask_in(body),
        None => body,
    };
    let (revision, body) = blocking(move || (Digest::of(&body).to_string(), body)).await?;
    let content = if request.known.contains(&revision) {
        Content::Known
    } else if ZIP_MAGIC.iter().any(|magic| body.starts_with(magic)) {
        Content::Zip(body)
    } else if body.trim_ascii_start().starts_with(b"<") && !names_web_page(&url) {
        Content::Unusable(
            "the download is a web page; use the URL of the raw file, and check the credentials".to_owned(),
        )
    } else {
        Content::Files { rules: BTreeMap::from([(file_name(&url), body)]), includes: BTreeMap::new() }
    };
    Ok(Fetched { cached: etag.map(|etag| CachedDownload { etag, revision: revision.clone() }), revision, content })
}

/// Returns whether a URL asks for a web page. Any other page is an error or a login form, and a request ID in it must
/// not replace the feed's hashes.
fn names_web_page(url: &Url) -> bool {
    url.path().ends_with(".html") || url.path().ends_with(".htm")
}

/// One request in a chain of redirects.
#[derive(PartialEq, Eq, Debug)]
struct Hop {
    url: Url,
    /// Whether the redirect chain, including this request, has stayed on the feed's approved origin. If not, the
    /// request must not send credentials, trust the feed's CA or reach internal addresses.
    is_approved: bool,
}

impl Hop {
    fn next(&self, location: &str, token: Option<&PlacedToken<'_>>) -> Result<Self, FetchError> {
        let refused = |reason: String| FetchError::Redirect(reason);
        let url = self.url.join(location).map_err(|error| refused(error.to_string()))?;
        let url = parse_url(url.as_str()).map_err(|error| refused(error.to_string()))?;
        if self.url.scheme() == "https" && url.scheme() != "https" {
            return Err(refused("it leads from HTTPS to HTTP".to_owned()));
        }
        let is_approved = self.is_approved && url.origin() == self.url.origin();
        if !is_approved && token.is_some_and(|token| token.occurs_in(&url)) {
            return Err(refused("it would send the token to another server; use the feed's current URL".to_owned()));
        }
        Ok(Self { url, is_approved })
    }

    async fn send(&self, request: &Request<'_>, cached: Option<&CachedDownload>) -> Result<Response, FetchError> {
        let (url, time, proxy) = (self.url.clone(), request.limits.time, request.proxy.clone());
        let ca_pem = request.ca_pem.filter(|_| self.is_approved).map(str::to_owned);
        let reach = if self.is_approved { Reach::Internal } else { Reach::Public };
        let client = blocking(move || Client::new(url, ca_pem.as_deref(), reach, time, &proxy)).await?;
        let client = client.map_err(request_error)?;
        let mut get = client.get();
        if let Some(FeedCredentials { username, secret }) = request.credentials.filter(|_| self.is_approved) {
            get = match (request.token_header, username) {
                (Some(name), _) => get.header(name, secret.expose()),
                (None, _) if request.source.has_placeholder() => get,
                (None, Some(username)) => get.basic_auth(username.expose(), Some(secret.expose())),
                (None, None) => get.bearer_auth(secret.expose()),
            };
        }
        if let Some(cached) = cached {
            get = get.header(IF_NONE_MATCH, &cached.etag);
        }
        client.send(get).await.map_err(request_error)
    }
}

fn request_error(error: RequestError) -> FetchError {
    match error {
        RequestError::NotPublic { .. } => FetchError::Redirect(error.to_string()),
        error => error.into(),
    }
}

async fn follow_redirects(
    url: Url,
    request: &Request<'_>,
    cached: Option<&CachedDownload>,
) -> Result<Response, FetchError> {
    let mut hop = Hop { url, is_approved: true };
    for _ in 0..=MAX_REDIRECTS {
        let response = hop.send(request, cached).await?;
        let location = response.headers().get(LOCATION).and_then(|location| location.to_str().ok());
        match (response.status().as_u16(), location) {
            (301..=303 | 307 | 308, Some(location)) => hop = hop.next(location, PlacedToken::of(request).as_ref())?,
            _ => return Ok(response),
        }
    }
    Err(FetchError::Redirect(format!("there are more than {MAX_REDIRECTS} redirects")))
}

async fn read_body(mut response: Response, limit: usize) -> Result<Vec<u8>, FetchError> {
    if response.content_length().is_some_and(|length| length > limit as u64) {
        return Err(FetchError::DownloadTooLarge(limit));
    }
    let mut body = Vec::new();
    let mut charges = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(RequestError::from)? {
        if body.len() + chunk.len() > limit {
            return Err(FetchError::DownloadTooLarge(limit));
        }
        // Charging as the bytes arrive keeps a slow source from holding memory that it does not use.
        while charges.len() * MIB < body.len() + chunk.len() {
            charges.push(budget::charge(MIB).await);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(body)
}

/// Returns the file name for a downloaded rule file. The name determines the YARA namespace of the file's rules.
fn file_name(url: &Url) -> String {
    let name = url.path().rsplit('/').find(|name| !name.is_empty()).unwrap_or_default();
    let name = percent_encoding::percent_decode_str(name).decode_utf8_lossy();
    let candidates = [name.to_string(), format!("{name}.yar")];
    candidates.into_iter().find(|name| rules::is_rule_path(name)).unwrap_or_else(|| "rules.yar".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hop(url: &str, is_approved: bool) -> Hop {
        Hop { url: parse_url(url).unwrap(), is_approved }
    }

    #[test]
    fn approval_ends_when_a_redirect_leaves_the_origin() {
        let first = hop("https://rules.example/latest/all.zip", true);
        assert_eq!(first.next("../v2/all.zip", None).unwrap(), hop("https://rules.example/v2/all.zip", true));
        assert!(!first.next("https://rules.example:8443/", None).unwrap().is_approved);
        let outside = first.next("//cdn.example/a?signature=1", None).unwrap();
        assert_eq!(outside, hop("https://cdn.example/a?signature=1", false));
        assert!(!outside.next("/b", None).unwrap().is_approved);
        assert!(!outside.next("https://rules.example/admin", None).unwrap().is_approved);
    }

    #[test]
    fn refuses_redirects_to_weaker_schemes_and_forbidden_addresses() {
        let first = hop("https://rules.example/", true);
        for location in ["http://rules.example/secret", "file:///secret", "https://169.254.169.254/secret", "https://"]
        {
            let error = first.next(location, None).unwrap_err().to_string();
            assert!(error.starts_with("refused to follow a redirect: ") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn file_is_named_after_the_url() {
        for (path, name) in
            [("a/b%20c.yara", "b c.yara"), ("feed/raw/", "raw.yar"), ("", "rules.yar"), (".x", "rules.yar")]
        {
            assert_eq!(file_name(&parse_url(&format!("https://rules.example/{path}")).unwrap()), name);
        }
    }
}
