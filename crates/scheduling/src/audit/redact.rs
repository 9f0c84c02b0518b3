//! Removes the parts of URLs that can hold secrets: credentials, query and fragment.

const MASK: &str = "***";
/// Schemes in which the name before `@` is an Azure container, not a user.
const CONTAINER_SCHEMES: [&str; 3] = ["az", "abfs", "abfss"];

/// Masks secrets in every URL in `text`. The text may be an error message that quotes an invalid URL.
pub fn redact(text: &str) -> String {
    let mut follows_url = false;
    let words = text.split(' ').map(|word| match word.split_once("://") {
        Some((scheme, rest)) => {
            follows_url = true;
            format!("{}://{}", without_query(scheme), without_query(&without_credentials(scheme, rest)))
        }
        // A path with spaces continues in the following words.
        None if follows_url && word.contains('=') => without_query(word),
        None => word.to_owned(),
    });
    words.collect::<Vec<_>>().join(" ")
}

fn without_credentials(scheme: &str, rest: &str) -> String {
    let authority = rest.split('/').next().unwrap_or_default();
    let scheme = scheme.trim_start_matches(|c: char| !c.is_ascii_alphabetic());
    // If the URL has a password, mask up to the last `@` of the whole URL. The password may be a secret key that
    // contains slashes.
    let at = match authority.contains(':') {
        true => rest.rfind('@'),
        false if CONTAINER_SCHEMES.contains(&scheme) => None,
        false => authority.rfind('@'),
    };
    match at {
        // The `@` may be inside the query; whatever follows it is then secret too.
        Some(at) if rest[..at].contains(['?', '#']) => MASK.to_owned(),
        Some(at) => format!("{MASK}{}", &rest[at..]),
        None => rest.to_owned(),
    }
}

fn without_query(text: &str) -> String {
    match text.find(['?', '#']) {
        Some(at) => format!("{}{MASK}", &text[..=at]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_queries_and_fragments_are_masked() {
        for (text, expected) in [
            ("s3://AKIA:secret@bucket/in", "s3://***@bucket/in"),
            ("s3://AKIA:se/cr@et@bucket/in", "s3://***@bucket/in"),
            ("https://token@host/in", "https://***@host/in"),
            ("az://box@acme.blob.core.windows.net/in?sv=1&sig=secret", "az://box@acme.blob.core.windows.net/in?***"),
            ("az://box:secret@acme/in", "az://***@acme/in"),
            ("https://host:9000/in?user=a@b&key=secret", "https://***"),
            ("file:///in#secret", "file:///in#***"),
            ("file:///my files?token=secret is taken", "file:///my files?*** is taken"),
            ("from gs://a?x to gs://b?y", "from gs://a?*** to gs://b?***"),
        ] {
            assert_eq!(redact(text), expected);
        }
    }

    #[test]
    fn other_text_is_unchanged() {
        for text in [
            "spiffe://dragnet.local/ns/red/analyst/ada",
            "\"az://box@acme.blob.core.windows.net/in\" is not approved",
            "file:///mail/ada@example.org/12:30; include [a?.exe]",
            "http://127.0.0.1:9000/bucket",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
