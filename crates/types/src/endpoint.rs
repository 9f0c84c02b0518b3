//! Validates the URLs and certificates of alert destinations and feeds.
//!
//! The replicated state machine runs these checks, so every release must get the same result. They avoid URL parsing
//! libraries, whose behaviour could change. Error messages never quote a URL, because a rejected URL may hold a secret.

/// Maximum length of a URL that is stored unencrypted.
pub const MAX_ENDPOINT_BYTES: usize = 2048;
/// Maximum size of the CA certificates of a destination or feed.
pub const MAX_CA_PEM_BYTES: usize = 64 << 10;

/// Checks that `url` is an HTTP or HTTPS URL and is safe to display. Returns the URL's path. `what` describes the URL
/// in error messages.
pub(crate) fn check_url<'a>(what: &str, url: &'a str) -> Result<&'a str, String> {
    if url.len() > MAX_ENDPOINT_BYTES {
        return Err(format!("{what} must have at most {MAX_ENDPOINT_BYTES} bytes"));
    }
    let Some(rest) = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://")) else {
        return Err(format!("{what} must start with https:// or http://"));
    };
    if !rest.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\') {
        return Err(format!("{what} has a space, a backslash or a special character; percent-encode it"));
    }
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    if authority.contains('@') || rest.contains(['?', '#']) {
        return Err(format!(
            "{what} must not have a user name, password, query or fragment, because other users can see it"
        ));
    }
    if authority.is_empty() || authority.starts_with([':', '-']) {
        return Err(format!("{what} must have a host"));
    }
    Ok(path)
}

/// Checks that a CA bundle is within the size limit. The bundle must contain a certificate and no private key.
pub(crate) fn check_ca_pem(pem: Option<&str>) -> Result<(), String> {
    let Some(pem) = pem else { return Ok(()) };
    if pem.len() > MAX_CA_PEM_BYTES {
        return Err(format!("the CA certificates must have at most {} KiB", MAX_CA_PEM_BYTES >> 10));
    }
    if pem.contains("PRIVATE KEY-----") {
        return Err("the CA file has a private key; pass only the certificates".to_owned());
    }
    match pem.contains("-----BEGIN CERTIFICATE-----") {
        true => Ok(()),
        false => Err("the CA file has no certificate in PEM format".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn displayable_urls_are_accepted() {
        assert_eq!(check_url("the URL", "https://example.org"), Ok(""));
        assert_eq!(check_url("the URL", "http://[::1]:8080/a@b/c.git"), Ok("/a@b/c.git"));
    }

    #[test]
    fn other_urls_are_rejected_without_being_quoted() {
        for (url, expected) in [
            ("ssh://example.org/hunter2", "must start with"),
            ("https://ada:hunter2@example.org/", "user name"),
            ("https://example.org/?token=hunter2", "query"),
            ("https://example.org#hunter2", "fragment"),
            ("https://example.org\\hunter2", "backslash"),
            ("https://example.org/\nhunter2", "special character"),
            ("https:///hunter2", "must have a host"),
            (&format!("https://example.org/{}", "hunter2".repeat(300)), "at most 2048 bytes"),
        ] {
            let error = check_url("the URL", url).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{url}: {error}");
        }
    }

    #[test]
    fn ca_file_must_hold_only_certificates() {
        let certificate = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n";
        assert_eq!(check_ca_pem(Some(certificate)), Ok(()));
        assert!(check_ca_pem(Some("")).unwrap_err().contains("no certificate"));
        let with_key = format!("{certificate}-----BEGIN EC PRIVATE KEY-----");
        assert!(check_ca_pem(Some(&with_key)).unwrap_err().contains("private key"));
        assert!(check_ca_pem(Some(&certificate.repeat(2_000))).unwrap_err().contains("64 KiB"));
    }
}
