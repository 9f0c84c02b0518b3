//! Recovers the keys that a server lists with U+FFFD, if it ignores `encoding-type=url`, as versitygw does.
//!
//! Such a server still compares prefixes exactly, so each U+FFFD takes one listing for every character it can stand for.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use object_store::client::{HttpError, HttpErrorKind, HttpRequest};

use crate::{
    key_escaping::KeyEscapingClient,
    listing_page::{ExactKeys, KeyTags, Page, is_lossy, is_not_xml},
    pagination::{TOKEN_PARAM, is_rejection},
};

/// Maximum number of positions that are probed for one page, with 31 requests each. Further keys stay as listed, and
/// their objects count as unreadable.
const MAX_POSITIONS: usize = 32;

impl KeyEscapingClient {
    /// Returns the exact keys for the lossy ones of `page`, which is the answer to `request`.
    pub(crate) async fn probe_keys(
        &self,
        request: &HttpRequest,
        tags: KeyTags,
        page: &Page,
    ) -> Result<ExactKeys, HttpError> {
        let (mut exact, mut counts, mut positions) = (ExactKeys::new(), BTreeMap::new(), MAX_POSITIONS);
        for key in page.keys.iter().filter(|key| is_lossy(key)) {
            *counts.entry(key).or_insert(0) += 1;
        }
        for (key, count) in counts {
            let found = self.probe_key(request, tags, key, &mut positions).await?;
            // If other pages have the same lossy key, it is unknown which objects this one lists.
            if found.len() == count {
                exact.insert(key.clone(), found.into());
            }
        }
        Ok(exact)
    }

    /// Returns the sorted keys that the server lists as `lossy`. Returns none if `positions` runs out.
    async fn probe_key(
        &self,
        request: &HttpRequest,
        tags: KeyTags,
        lossy: &str,
        positions: &mut usize,
    ) -> Result<Vec<String>, HttpError> {
        let mut parts = lossy.split(char::REPLACEMENT_CHARACTER).peekable();
        let mut prefixes = Vec::from_iter(parts.next().map(str::to_owned));
        while let Some(part) = parts.next() {
            let Some(rest) = positions.checked_sub(prefixes.len()) else { return Ok(Vec::new()) };
            *positions = rest;
            let (mut probes, whole) = (Vec::new(), parts.peek().is_none().then_some(lossy));
            for prefix in &prefixes {
                for character in replaced_characters() {
                    probes.push(self.probe_prefix(request, tags, format!("{prefix}{character}{part}"), whole));
                }
            }
            prefixes = try_join_all(probes).await?.into_iter().flatten().collect();
        }
        Ok(prefixes)
    }

    /// Returns `prefix` if a key starts with it. If `whole` is set, the key must also be listed as that.
    async fn probe_prefix(
        &self,
        request: &HttpRequest,
        tags: KeyTags,
        prefix: String,
        whole: Option<&str>,
    ) -> Result<Option<String>, HttpError> {
        let mut params = [TOKEN_PARAM, "start-after", "marker", "delimiter"].map(|name| (name, None)).to_vec();
        params.extend([("prefix", Some(prefix.as_str())), ("max-keys", Some("1"))]);
        let request = self.with_params(request, &params).await?;
        match self.fetch(request, tags).await? {
            (_, Some(page)) => Ok(page.keys.iter().any(|key| whole.is_none_or(|whole| key == whole)).then_some(prefix)),
            (failure, None) if is_rejection(&failure) => Ok(None),
            (failure, None) => {
                let message = format!("the server answered a listing with status {}", failure.status());
                Err(HttpError::new(HttpErrorKind::Request, std::io::Error::other(message)))
            }
        }
    }
}

/// Returns the characters that a listed U+FFFD can stand for, in ascending order. No server stores U+0000 in a key.
fn replaced_characters() -> impl Iterator<Item = char> {
    ('\u{1}'..' ').filter(|character| is_not_xml(*character)).chain('\u{FFFD}'..='\u{FFFF}')
}
