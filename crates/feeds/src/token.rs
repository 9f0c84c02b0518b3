//! Puts a feed's token into its URL or into a header of the user's choice, and keeps it from going anywhere else.

use outbound::{FeedCredentials, Url, parse_url};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use types::{FeedSource, TOKEN_PLACEHOLDER};

use crate::{FetchError, Request};

/// All bytes but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
/// Minimum length of a token that is looked for in responses. A shorter one could occur in them by chance.
const MIN_SOUGHT_BYTES: usize = 16;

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
    credentials.and_then(|credentials| PlacedToken(credentials.secret.expose()).masked(&message)).unwrap_or(message)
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
        self.0.len() >= MIN_SOUGHT_BYTES && decoded.contains(&self.0.to_ascii_lowercase())
    }

    /// Masks the token in a text that quotes the request, from where it would reach rules and error messages.
    pub(crate) fn mask_in(&self, body: Vec<u8>) -> Vec<u8> {
        let masked = str::from_utf8(&body).ok().filter(|text| !text.contains('\0')).and_then(|text| self.masked(text));
        masked.map_or(body, String::into_bytes)
    }

    /// Returns `text` without the token, or `None` if it does not quote it.
    fn masked(&self, text: &str) -> Option<String> {
        let encoded = self.encoded();
        let quotes_token = self.0.len() >= MIN_SOUGHT_BYTES && (text.contains(self.0) || text.contains(&encoded));
        quotes_token.then(|| text.replace(self.0, "***").replace(&encoded, "***"))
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
        assert_eq!(TOKEN.mask_in(format!("# {encoded} {}", TOKEN.0).into_bytes()), b"# *** ***");
        assert_eq!(PlacedToken("rule").mask_in(b"rule a".to_vec()), b"rule a");
        let credentials = FeedCredentials::new(None, TOKEN.0).unwrap();
        assert_eq!(mask_token(format!("unknown {}", TOKEN.0), Some(&credentials)), "unknown ***");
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
