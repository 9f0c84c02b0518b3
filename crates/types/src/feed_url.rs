//! Keeps the key in a feed's URL out of what users see.
//!
//! A URL should have [`TOKEN_PLACEHOLDER`] in place of its key. The functions here protect URLs that do not.

/// The text in a feed's URL that each request replaces with the feed's token.
pub const TOKEN_PLACEHOLDER: &str = "{token}";

const MASK: &str = "***";
const DELIMITERS: [char; 7] = ['/', '?', '&', '=', '#', ':', '.'];

/// Masks each part after the host that looks like a key. `source` is a URL or a displayed feed source.
pub fn mask_keys(source: &str) -> String {
    let (origin, rest) = split_origin(source);
    rest.split_inclusive(DELIMITERS).fold(origin.to_owned(), |masked, part| {
        let word = part.trim_end_matches(DELIMITERS);
        masked + if looks_like_key(word) { MASK } else { word } + &part[word.len()..]
    })
}

/// Returns a displayed feed source as viewers see it. A download loses its whole path, because a key can have any form.
/// A git source, which always has a `#`, loses only what looks like a key.
pub fn mask_for_viewer(source: &str) -> String {
    match split_origin(source) {
        _ if source.contains('#') => mask_keys(source),
        (_, "" | "/") => source.to_owned(),
        (origin, _) => format!("{origin}/{MASK}"),
    }
}

fn split_origin(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |at| at + 3);
    url.split_at(url[host..].find(['/', '?', '#']).map_or(url.len(), |length| host + length))
}

fn looks_like_key(word: &str) -> bool {
    let is_random = |run: &str| run.len() >= 24 || (run.len() >= 16 && run.contains(|c: char| c.is_ascii_digit()));
    let is_uuid = word.len() >= 32 && word.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-');
    is_uuid || word.split(|c: char| !c.is_ascii_alphanumeric()).any(is_random)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parts_that_look_like_keys_are_masked() {
        for (path, expected) in [
            ("/v2/exports/0123456789abcdef01/recent.csv", "/v2/exports/***/recent.csv"),
            ("/123e4567-e89b-12d3-a456-426614174000.json", "/***.json"),
            ("/a?key=sk_AbCdEfGhIjKlMnOpQrStUvWx&limit=5", "/a?key=***&limit=5"),
            ("/0123456789abcdef.git#main:yara", "/***.git#main:yara"),
            ("/{token}/yara-forge-rules-extended-20241103.zip", "/{token}/yara-forge-rules-extended-20241103.zip"),
            ("", ""),
        ] {
            let origin = "https://bucket0123456789abcdef.example:8443";
            assert_eq!(mask_keys(&format!("{origin}{path}")), format!("{origin}{expected}"));
        }
    }

    #[test]
    fn viewer_sees_only_the_origin_of_a_download() {
        for (source, expected) in [
            ("https://feeds.example/hunter2/recent.csv", "https://feeds.example/***"),
            ("https://feeds.example?key=hunter2", "https://feeds.example/***"),
            ("https://feeds.example", "https://feeds.example"),
            ("https://git.example/rules.git#HEAD", "https://git.example/rules.git#HEAD"),
        ] {
            assert_eq!(mask_for_viewer(source), expected);
        }
    }
}
