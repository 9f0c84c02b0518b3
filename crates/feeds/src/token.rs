//! Puts a feed's token into its URL or into a header of the user's choice, and keeps it from going anywhere else.

use outbound::{FeedCredentials, Url, parse_url};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use types::{FeedSource, TOKEN_PLACEHOLDER};

use crate::{FetchError, Request};

/// All bytes but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Minimum length of a token that cannot occur in a response by chance. A shorter one counts only as a whole word.
const MIN_UNIQUE_BYTES: usize = 16;
/// The text that replaces a token. Asterisks before a slash would end a YARA comment.
const MASK: &str = "REDACTED";

/// Checks that `credentials` can be sent in `header`, and in the placeholder of `source` if it has one.
///
/// The error never quotes the URL or the credentials.
pub fn check_placement(
    source: &FeedSource,
    header: Option<&str>,
    credentials: Option<&FeedCredentials>,
) -> Result<(), &'static str> {
    let in_url = source.has_placeholder();
    let host = source.url().split(['/', '?']).nth(2).unwrap_or_default();
    let token = credentials.map_or("", |credentials| credentials.secret.expose());
    Err(match credentials {
        _ if !in_url && header.is_none() => return Ok(()),
        _ if in_url && matches!(source, FeedSource::Git { .. }) => {
            "a git URL cannot have {token}; remove it, and the token is sent as the password"
        }
        _ if host.contains(TOKEN_PLACEHOLDER) => "{token} can stand only in the URL's path or query",
        None => "the URL has {token}, but the feed has no token; set it, also after each change of the URL",
        Some(FeedCredentials { username: Some(_), .. }) => {
            "a token in a header or in the URL has no user name; remove the user name"
        }
        Some(_) if header.is_some() && !token.is_ascii() => "a token in a header must consist of ASCII characters",
        // Such a token would lead to another path than the one that an administrator approved.
        Some(_) if in_url && (token == "." || token.contains("..")) => "a token in the URL must not be . or contain ..",
        Some(_) => return Ok(()),
    })
}

/// Masks the token in a message about a download. The message may quote a part that was compressed when it arrived.
pub fn mask_token(message: String, credentials: Option<&FeedCredentials>) -> String {
    credentials.map(|credentials| PlacedToken(credentials.secret.expose()).masked(&message)).unwrap_or(message)
}

/// A token that is sent in a header or in the URL, instead of as basic or bearer authentication.
pub(crate) struct PlacedToken<'a>(&'a str);

impl<'a> PlacedToken<'a> {
    pub(crate) fn of(request: &Request<'a>) -> Option<Self> {
        let is_placed = request.token_header.is_some() || request.source.has_placeholder();
        request.credentials.filter(|_| is_placed).map(|credentials| Self(credentials.secret.expose()))
    }

    fn encoded(&self) -> String {
        utf8_percent_encode(self.0, RESERVED).to_string()
    }

    /// Replaces the placeholders in `url`. The result is secret.
    pub(crate) fn insert_into(&self, url: &str) -> Result<Url, FetchError> {
        Ok(parse_url(&url.replace(TOKEN_PLACEHOLDER, &self.encoded()))?)
    }

    pub(crate) fn occurs_in(&self, url: &Url) -> bool {
        let decoded = percent_decode_str(url.as_str()).decode_utf8_lossy().to_ascii_lowercase();
        self.offsets(&decoded, &self.0.to_ascii_lowercase()).next().is_some()
    }

    /// Masks the token in a text that quotes the request, from where it would reach rules and error messages.
    ///
    /// A short token is masked only in comment lines, because elsewhere it may be a part of a rule.
    pub(crate) fn mask_in(&self, body: Vec<u8>) -> Vec<u8> {
        let quotes_token = |text: &&str| text.contains(self.0) || text.contains(&self.encoded());
        let Some(text) = str::from_utf8(&body).ok().filter(|text| !text.contains('\0')).filter(quotes_token) else {
            return body;
        };
        if self.0.len() >= MIN_UNIQUE_BYTES {
            return self.masked(text).into_bytes();
        }
        let is_comment = |line: &str| ["//", "# "].iter().any(|start| line.trim_start().starts_with(start));
        let mask = |line: &str| if is_comment(line) { self.masked(line) } else { line.to_owned() };
        text.split_inclusive(['\n', '\r']).map(mask).collect::<String>().into_bytes()
    }

    /// Returns `text` with [`MASK`] in place of the plain and the encoded token.
    fn masked(&self, text: &str) -> String {
        [self.0, &self.encoded()].into_iter().fold(text.to_owned(), |text, form| {
            let (mut masked, mut end) = (String::new(), 0);
            for start in self.offsets(&text, form) {
                masked.extend([&text[end..start], MASK]);
                end = start + form.len();
            }
            masked + &text[end..]
        })
    }

    /// Returns the offsets at which `text` quotes a `form` of the token.
    fn offsets(&self, text: &str, form: &str) -> impl Iterator<Item = usize> {
        let is_unique = self.0.len() >= MIN_UNIQUE_BYTES;
        let is_letter = |c: char| c.is_ascii_alphanumeric();
        let is_word =
            move |at: usize| !text[..at].ends_with(is_letter) && !text[at + form.len()..].starts_with(is_letter);
        text.match_indices(form).map(|(at, _)| at).filter(move |&at| is_unique || is_word(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: PlacedToken<'static> = PlacedToken("0123456789/a+b&c=D");

    #[test]
    fn token_is_encoded_in_the_url_and_recognized_in_any_form() {
        let url = TOKEN.insert_into("https://feeds.example/{token}/a?key={token}").unwrap();
        let encoded = "0123456789%2Fa%2Bb%26c%3DD";
        assert_eq!(url.as_str(), format!("https://feeds.example/{encoded}/a?key={encoded}"));
        let occurs_in = |url: &str| TOKEN.occurs_in(&parse_url(url).unwrap());
        assert!(occurs_in(url.as_str()) && occurs_in("https://cdn.example/0123456789/a+b&c=d"));
        assert!(!occurs_in("https://cdn.example/0123456789"));
        assert_eq!(TOKEN.mask_in(format!("/* {encoded}/a{} */", TOKEN.0).into_bytes()), b"/* REDACTED/aREDACTED */");
        let credentials = FeedCredentials::new(None, TOKEN.0).unwrap();
        assert_eq!(mask_token(format!("unknown {}", TOKEN.0), Some(&credentials)), "unknown REDACTED");
    }

    #[test]
    fn short_token_counts_as_a_whole_word_and_never_changes_a_rule() {
        let token = PlacedToken("rule");
        let occurs_in = |url: &str| token.occurs_in(&parse_url(url).unwrap());
        assert_eq!(["https://cdn.example/a?key=RULE", "https://cdn.example/rules"].map(occurs_in), [true, false]);
        assert_eq!(token.mask_in(b"// rules?key=rule\nrule a".to_vec()), b"// rules?key=REDACTED\nrule a");
        assert_eq!(token.masked("unknown key rule in rules"), "unknown key REDACTED in rules");
    }

    #[test]
    fn token_must_fit_its_place() {
        let check = |url: &str, header: Option<&str>, username: Option<&str>, token: Option<&str>| {
            let credentials = token.map(|token| FeedCredentials::new(username, token).unwrap());
            check_placement(&FeedSource::Url { url: url.to_owned() }, header, credentials.as_ref()).err().unwrap_or("")
        };
        let (plain, templated) = ("https://feeds.example/a", "https://feeds.example/{token}/a");
        assert_eq!(check(plain, None, Some("ann"), Some("é..")), "");
        assert_eq!(check(templated, Some("auth-key"), None, Some("a.b")), "");
        assert!(check(templated, None, None, None).contains("has no token"));
        assert!(check(templated, None, Some("ann"), Some("a")).contains("user name"));
        assert!(check(templated, None, None, Some("..")).contains("must not be"));
        assert!(check(plain, Some("auth-key"), None, Some("é")).contains("ASCII"));
        assert!(check("https://{token}.example/", None, None, Some("a")).contains("path or query"));
        let git = FeedSource::Git { url: templated.to_owned(), reference: String::new(), path: String::new() };
        assert!(check_placement(&git, None, None).unwrap_err().contains("git URL"));
    }
}
