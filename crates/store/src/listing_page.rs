//! Reads and repairs the XML of one listing page. [`crate::pagination`] sends the requests.
//!
//! XML 1.0 cannot hold most control characters, so some servers list U+FFFD in their place. Such a key or token is
//! called lossy here, although the U+FFFD may also be genuine.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

use percent_encoding::percent_decode_str;
use quick_xml::escape as xml;

use crate::key_escaping;

/// The XML tags before and after each key.
pub(crate) type KeyTags = (&'static str, &'static str);

/// Maps each lossy key to the keys that it stands for, in listing order.
pub(crate) type ExactKeys = BTreeMap<String, VecDeque<String>>;

const S3_TOKEN: &str = "NextContinuationToken";

/// One page of a listing, in the format of S3 or Azure.
pub(crate) struct Page {
    xml: String,
    tags: KeyTags,
    pub(crate) keys: Vec<String>,
    /// The token for the next page. It is never empty.
    pub(crate) token: Option<String>,
    /// Whether the token may have lost characters, so that sending it could skip keys.
    pub(crate) has_lossy_token: bool,
}

impl Page {
    /// Extracts the keys and the token. Rejecting malformed XML is left to `object_store`.
    pub(crate) fn parse(body: &[u8], tags: KeyTags) -> Self {
        let body = String::from_utf8_lossy(body);
        let xml = key_escaping::decode_names(&body).unwrap_or_else(|| body.into_owned());
        let keys = xml.split(tags.0).skip(1).filter_map(|part| Some(unescape(part.split_once(tags.1)?.0))).collect();
        let mut page = Self { xml, tags, keys, token: None, has_lossy_token: false };
        let token = page.text(if page.is_s3() { S3_TOKEN } else { "NextMarker" });
        page.token = token.filter(|token| !token.is_empty()).map(unescape);
        page.has_lossy_token = page.is_s3() && page.token.as_deref().is_some_and(is_lossy);
        page
    }

    /// Returns the XML for `object_store`, with escaped keys.
    pub(crate) fn into_escaped(self) -> String {
        key_escaping::escape_listing(&self.xml, self.tags.0, self.tags.1).unwrap_or(self.xml)
    }

    /// Returns whether a URL-encoded copy of the page could [restore](Page::restore_keys) a key.
    pub(crate) fn has_lossy_keys(&self) -> bool {
        self.is_s3() && self.keys.iter().any(|key| is_lossy(key))
    }

    /// Returns whether more pages follow, but there is no usable token for them.
    pub(crate) fn lacks_token(&self) -> bool {
        let is_truncated = || self.text("IsTruncated").is_some_and(|flag| flag.eq_ignore_ascii_case("true"));
        self.has_lossy_token || (self.token.is_none() && is_truncated())
    }

    /// Returns the last key, if listing the keys after it neither skips nor repeats anything.
    pub(crate) fn resume_key(&self) -> Option<&str> {
        let is_safe = self.keys.is_sorted() && self.text("CommonPrefixes").is_none_or(str::is_empty);
        self.keys.last().map(String::as_str).filter(|key| is_safe && !is_lossy(key))
    }

    /// Replaces the token of an S3 page.
    pub(crate) fn set_token(&mut self, token: String) {
        let end = self.xml.rfind("</").unwrap_or(0);
        let range = self.element(S3_TOKEN).map_or(end..end, |(range, _)| range);
        self.xml.replace_range(range, &format!("<{S3_TOKEN}>{}</{S3_TOKEN}>", xml::escape(token.as_str())));
        (self.token, self.has_lossy_token) = (Some(token), false);
    }

    pub(crate) fn is_url_encoded(&self) -> bool {
        self.text("EncodingType") == Some("url")
    }

    /// Replaces the lossy keys that are in `exact`. Other keys never change.
    pub(crate) fn restore_keys(&mut self, mut exact: ExactKeys) {
        let (mut keys, mut last) = (Vec::new(), None);
        let restored = key_escaping::rename_keys(&self.xml, self.tags.0, self.tags.1, |listed| {
            last = exact.get_mut(listed).and_then(VecDeque::pop_front);
            let key = last.clone().unwrap_or_else(|| listed.to_owned());
            keys.push(key.clone());
            key
        });
        let Some(restored) = restored else { return };
        (self.xml, self.keys) = (restored, keys);
        // Some servers use the last key, or its end, as the token.
        if self.has_lossy_token
            && let (Some(token), Some(last)) = (&self.token, last)
            && to_lossy(&last).ends_with(token.as_str())
        {
            let token = last.chars().skip(last.chars().count() - token.chars().count()).collect();
            self.set_token(token);
        }
    }

    /// Finds the lossy keys in `encoded`, the same page as requested with `encoding-type=url`.
    pub(crate) fn exact_keys(&self, encoded: &Self) -> ExactKeys {
        let lossy = self.keys.iter().filter(|key| is_lossy(key));
        let mut exact: BTreeMap<_, _> = lossy.map(|key| (key.clone(), VecDeque::new())).collect();
        // Amazon encodes a space as `+`. Servers that use `%20` may leave a real `+` as it is.
        let plus_may_be_space = !encoded.keys.iter().any(|key| key.contains("%20"));
        for key in encoded.keys.iter().filter(|key| !is_lossy(key)) {
            let with_spaces = plus_may_be_space.then(|| key.replace('+', " "));
            let mut readings =
                with_spaces.iter().chain([key]).filter_map(|key| percent_decode_str(key).decode_utf8().ok());
            if let Some(key) = readings.find(|key| exact.contains_key(&to_lossy(key))) {
                exact.entry(to_lossy(&key)).or_default().push_back(key.into_owned());
            }
        }
        exact
    }

    fn is_s3(&self) -> bool {
        self.tags.0 == "<Key>"
    }

    fn text(&self, name: &str) -> Option<&str> {
        self.element(name).map(|(_, text)| text.trim())
    }

    /// Returns the position and the content of the first element with this name.
    fn element(&self, name: &str) -> Option<(Range<usize>, &str)> {
        let start = self.xml.find(&format!("<{name}"))?;
        let (tag, rest) = self.xml[start..].split_once('>')?;
        let (text, rest) = if tag.ends_with('/') { ("", rest) } else { rest.split_once(&format!("</{name}>"))? };
        Some((start..self.xml.len() - rest.len(), text))
    }
}

/// Returns whether a server may have replaced characters of `key` in a listing.
pub(crate) fn is_lossy(key: &str) -> bool {
    key.contains(char::REPLACEMENT_CHARACTER)
}

/// Replaces the characters that XML 1.0 cannot hold with U+FFFD.
fn to_lossy(key: &str) -> String {
    key.replace(is_not_xml, "\u{FFFD}")
}

/// Returns whether XML 1.0 cannot hold the character.
pub(crate) fn is_not_xml(character: char) -> bool {
    matches!(character, '\0'..='\u{8}' | '\u{B}' | '\u{C}' | '\u{E}'..='\u{1F}' | '\u{FFFE}' | '\u{FFFF}')
}

fn unescape(text: &str) -> String {
    xml::unescape(text).map_or_else(|_| text.to_owned(), String::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_with_any_part_missing_is_parsed_and_repaired_without_a_panic() {
        const TAGS: KeyTags = ("<Key>", "</Key>");
        let whole = "<R><IsTruncated>true</IsTruncated><NextContinuationToken>é\u{FFFD}</NextContinuationToken>\
                     <Key>a&amp;</Key><CommonPrefixes/><Key>é\u{FFFD}</Key></R>";
        let encoded = Page::parse(b"<EncodingType>url</EncodingType><Key>%C3%A9%01</Key>", TAGS);
        let repair = |bytes: &[u8]| {
            let mut page = Page::parse(bytes, TAGS);
            page.restore_keys(page.exact_keys(&encoded));
            if page.lacks_token() {
                page.set_token(page.resume_key().unwrap_or_default().to_owned());
            }
            (page.keys.clone(), page.token.clone(), page.into_escaped())
        };
        let (keys, token, _) = repair(whole.as_bytes());
        assert_eq!((keys, token.as_deref()), (vec!["a&".to_owned(), "é\u{1}".to_owned()], Some("é\u{1}")));
        for end in 0..=whole.len() {
            for start in 0..end {
                let (keys, ..) = repair(&[&whole.as_bytes()[..start], &whole.as_bytes()[end..]].concat());
                assert!(keys.len() <= 2, "{start}..{end}: {keys:?}");
            }
        }
    }
}
