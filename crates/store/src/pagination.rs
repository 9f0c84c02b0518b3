//! Makes every listing of a bucket either complete or an error.
//!
//! `object_store` stops at the first page without a continuation token, and does not detect repeated pages. This part of
//! the HTTP middleware continues a truncated listing, detects loops, and restores keys that XML cannot hold.
//!
//! A page is requested with `encoding-type=url` only after it has shown a key with U+FFFD. Servers disagree on that
//! encoding, and a key that is decoded wrongly would be scanned again under another name, or not at all.

use std::{
    collections::VecDeque,
    hash::{DefaultHasher, Hash, Hasher as _},
    sync::Mutex,
};

use object_store::client::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use types::Lock as _;
use url::form_urlencoded;

use crate::{
    key_escaping::KeyEscapingClient,
    listing_page::{KeyTags, Page, is_lossy},
};

/// The start of a token that the middleware issues in the server's place. It is followed by the percent-encoded key to
/// continue after, or by nothing if the listing must fail once the caller has read the page.
const RESUME_TOKEN: &str = "dragnet-resume-after:";
pub(crate) const TOKEN_PARAM: &str = "continuation-token";
const AZURE_TOKEN_PARAM: &str = "marker";
const QUERY_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// The number of recent pages that a client remembers, at 24 bytes each.
const MAX_POSITIONS: usize = 1024;

#[derive(Debug, thiserror::Error)]
enum Incomplete {
    #[error(
        "the listing is incomplete: the server truncated it without a usable continuation token; use a server that \
         supports ListObjectsV2"
    )]
    NoToken,
    #[error("the listing is incomplete: the server repeats a page; check that no proxy caches or drops query strings")]
    Loop,
}

impl From<Incomplete> for HttpError {
    fn from(error: Incomplete) -> Self {
        Self::new(HttpErrorKind::Decode, error) // `object_store` does not retry this kind
    }
}

/// A response and its page. If there is no page, the response is a failure and still has its body.
pub(crate) type Fetched = (HttpResponse, Option<Page>);

impl KeyEscapingClient {
    /// Answers a request for one page of a listing.
    pub(crate) async fn list(&self, mut request: HttpRequest, tags: KeyTags) -> Result<HttpResponse, HttpError> {
        let (listing, token) = identify(&request);
        let after = token.as_deref().and_then(|token| token.strip_prefix(RESUME_TOKEN));
        let after = after.map(|key| percent_decode_str(key).decode_utf8_lossy());
        if let Some(after) = after.as_deref() {
            if after.is_empty() {
                return Err(Incomplete::NoToken.into());
            }
            // A server that has only the first version of ListObjects reads `marker`.
            let params = [(TOKEN_PARAM, None), ("start-after", Some(after)), ("marker", Some(after))];
            request = self.with_params(&request, &params).await?;
        }
        let (mut response, page) = self.fetch_with_usable_token(&request, tags).await?;
        let Some(mut page) = page else { return Ok(response) };
        if after.as_deref().is_some_and(|after| page.keys.iter().any(|key| key.as_str() <= after)) {
            return Err(Incomplete::NoToken.into());
        }
        if page.lacks_token() {
            let key = utf8_percent_encode(page.resume_key().unwrap_or_default(), QUERY_ENCODE_SET).to_string();
            page.set_token(format!("{RESUME_TOKEN}{key}"));
        }
        self.loops.check(listing, token.as_deref(), &page)?;
        *response.body_mut() = page.into_escaped().into();
        Ok(response)
    }

    /// Fetches a page. If its token is lossy, fetches a shorter page that ends at an ordinary key instead.
    async fn fetch_with_usable_token(&self, request: &HttpRequest, tags: KeyTags) -> Result<Fetched, HttpError> {
        let (response, page) = self.fetch_with_exact_keys(request, tags).await?;
        let lossy = page.as_ref().filter(|page| page.has_lossy_token);
        let Some(last) = lossy.and_then(|page| page.keys.iter().rposition(|key| !is_lossy(key))) else {
            return Ok((response, page));
        };
        let count = (last + 1).to_string();
        let shorter = self.with_params(request, &[("max-keys", Some(count.as_str()))]).await?;
        self.fetch_with_exact_keys(&shorter, tags).await
    }

    /// Fetches a page, and restores its lossy keys.
    async fn fetch_with_exact_keys(&self, request: &HttpRequest, tags: KeyTags) -> Result<Fetched, HttpError> {
        let (response, mut page) = self.fetch(request.clone(), tags).await?;
        if let Some(page) = page.as_mut().filter(|page| page.has_lossy_keys()) {
            let encoding = self.with_params(request, &[("encoding-type", Some("url"))]).await?;
            let exact = match self.fetch(encoding, tags).await? {
                (_, Some(encoded)) if encoded.is_url_encoded() => page.exact_keys(&encoded),
                (failure, None) if !is_rejection(&failure) => return Ok((failure, None)),
                _ => Box::pin(self.probe_keys(request, tags, page)).await?,
            };
            page.restore_keys(exact);
        }
        Ok((response, page))
    }

    pub(crate) async fn fetch(&self, request: HttpRequest, tags: KeyTags) -> Result<Fetched, HttpError> {
        let response = self.client.execute(request).await?;
        if !response.status().is_success() {
            return Ok((response, None));
        }
        let (head, body) = response.into_parts();
        let page = Page::parse(&body.bytes().await?, tags);
        Ok((HttpResponse::from_parts(head, String::new().into()), Some(page)))
    }

    /// Returns a signed copy of `request` in which the given query parameters are set, or removed if `None`.
    pub(crate) async fn with_params(
        &self,
        request: &HttpRequest,
        params: &[(&str, Option<&str>)],
    ) -> Result<HttpRequest, HttpError> {
        let url = request.uri().to_string();
        let (base, query) = url.split_once('?').unwrap_or((&url, ""));
        let is_kept = |pair: &&str| params.iter().all(|(name, _)| pair.split('=').next() != Some(*name));
        let mut pairs: Vec<_> = query.split('&').filter(is_kept).map(str::to_owned).collect();
        for (name, value) in params {
            pairs.extend(value.map(|value| format!("{name}={}", utf8_percent_encode(value, QUERY_ENCODE_SET))));
        }
        let mut request = request.clone();
        let url = format!("{base}?{}", pairs.join("&"));
        *request.uri_mut() = url.parse().map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?;
        self.sign(&mut request).await?;
        Ok(request)
    }
}

/// Returns whether the server rejects a parameter of the request.
pub(crate) fn is_rejection(failure: &HttpResponse) -> bool {
    matches!(failure.status().as_u16(), 400 | 403 | 501)
}

/// Returns a hash of the parameters that all requests of a listing share, and this request's token.
fn identify(request: &HttpRequest) -> (u64, Option<String>) {
    let (mut shared, mut token) = (Vec::new(), None);
    for (name, value) in form_urlencoded::parse(request.uri().query().unwrap_or_default().as_bytes()) {
        match &*name {
            TOKEN_PARAM | AZURE_TOKEN_PARAM => token = Some(value.into_owned()),
            "startFrom" => {} // only Azure's first request has it
            _ => shared.push((name, value)),
        }
    }
    (hash(shared), token)
}

/// Detects listings that return to an earlier page, with Brent's algorithm. It compares keys, because a server that
/// ignores tokens may still issue a new one each time.
#[derive(Debug, Default)]
pub(crate) struct LoopDetector(Mutex<VecDeque<Position>>);

/// The state of a listing between two pages.
#[derive(Clone, Copy, Debug)]
struct Position {
    /// The hash of the listing and its next token.
    id: u64,
    pages: u64,
    /// The hash of the last page whose number was a power of two.
    checkpoint: u64,
}

impl LoopDetector {
    /// Records that the server answered `token` with `page`. Fails if the listing has had that page before.
    fn check(&self, listing: u64, token: Option<&str>, page: &Page) -> Result<(), Incomplete> {
        let content = if page.keys.is_empty() { hash(&page.token) } else { hash(&page.keys) };
        let id = token.map(|token| hash((listing, token)));
        let mut positions = self.0.locked();
        let previous = id.and_then(|id| positions.iter().rfind(|position| position.id == id).copied());
        if previous.is_some_and(|previous| previous.checkpoint == content) {
            return Err(Incomplete::Loop);
        }
        if let Some(next) = page.token.as_deref() {
            let pages = previous.map_or(1, |previous| previous.pages + 1);
            let checkpoint = previous.filter(|_| !pages.is_power_of_two()).map_or(content, |it| it.checkpoint);
            if positions.len() == MAX_POSITIONS {
                positions.pop_front();
            }
            positions.push_back(Position { id: hash((listing, next)), pages, checkpoint });
        }
        Ok(())
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
