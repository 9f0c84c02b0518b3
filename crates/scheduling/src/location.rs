//! Compares the URLs that appear in corpora and approvals.
//!
//! The comparison is textual and does not resolve symbolic links. Workers check for those when they open a directory.

/// Maximum length of a URL.
pub(crate) const MAX_URL_BYTES: usize = 2048;
/// Maximum number of allowed prefixes per tenant.
const MAX_PREFIXES: usize = 256;

/// Returns the canonical spelling of a URL.
///
/// It has no trailing slash. In a `file://` URL, `a//b` and `a%2Fb` become `a/b`, as they do on disk.
pub fn normalize(url: &str) -> String {
    let Some(path) = url.strip_prefix("file://") else { return url.trim_end_matches('/').to_owned() };
    let path = path.replace("%2F", "/").replace("%2f", "/");
    let names: Vec<_> = path.split('/').filter(|name| !name.is_empty()).collect();
    format!("file:///{}", names.join("/"))
}

/// Returns the ancestors of a normalized URL, from the root down to the URL itself.
///
/// Returns an empty list if a parser could resolve the URL to a different location, for example because it contains
/// `..`.
pub fn enclosing(url: &str) -> Vec<&str> {
    let Some((scheme, rest)) = url.split_once("://").filter(|_| !may_escape(url)) else { return Vec::new() };
    let start = scheme.len() + "://".len();
    // The root of the file system keeps its slash.
    let mut locations: Vec<_> = rest.match_indices('/').map(|(at, _)| &url[..start + at.max(1)]).collect();
    locations.push(url);
    locations.dedup();
    locations
}

/// Returns allowed prefixes in their canonical spelling, sorted and without duplicates.
pub fn normalize_prefixes(prefixes: &[String]) -> Result<Vec<String>, String> {
    let mut prefixes: Vec<_> = prefixes.iter().map(|url| normalize(url)).collect();
    if prefixes.len() > MAX_PREFIXES
        || prefixes.iter().any(|url| url.len() > MAX_URL_BYTES || enclosing(url).is_empty())
    {
        return Err(format!(
            "a tenant has at most {MAX_PREFIXES} allowed prefixes, each a URL of at most {MAX_URL_BYTES} bytes without . \
             or .., such as s3://bucket/path"
        ));
    }
    prefixes.sort();
    prefixes.dedup();
    Ok(prefixes)
}

/// Returns the shortest prefix under which `url` is located. `prefixes` must already be normalized.
pub(crate) fn outermost<'a>(prefixes: &'a [String], url: &str) -> Option<&'a str> {
    let url = normalize(url);
    enclosing(&url).into_iter().find_map(|location| prefixes.iter().map(String::as_str).find(|it| *it == location))
}

/// Returns whether a URL parser could resolve `url` to another location through a `.` or `..` segment. Also detects
/// segments disguised with `%2e`, or with the control characters and trailing spaces that parsers drop.
fn may_escape(url: &str) -> bool {
    let decoded = url.trim_end().to_ascii_lowercase().replace("%2e", ".").replace("%2f", "/");
    url.contains(char::is_control) || decoded.split(['/', '\\', '?', '#']).any(|name| matches!(name, "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn location_contains_only_its_descendants() {
        for (url, location, contains) in [
            ("file:///data", "file:///data", true),
            ("file:///data/", "file:///data", true),
            ("file:///data/mail/2026", "file:///data/mail/", true),
            ("file:///data//mail", "file:///data", true),
            ("file:///data/..mail", "file:///data", true),
            ("file:///data", "file:///", true),
            ("file:///", "file:///", true),
            ("file:///database", "file:///data", false),
            ("file:///data/../etc", "file:///data", false),
            ("file:///data/%2E%2e/etc", "file:///data", false),
            ("file:///data/.%2e%2Fetc", "file:///data", false),
            ("file:///data/.. ", "file:///data", false),
            ("file:///", "file:///data", false),
            ("s3://samples/2026", "s3://samples", true),
            ("s3://samples/2026", "s3://samples/2026/", true),
            ("s3://samples-of-others", "s3://samples", false),
            ("s3://samples", "s3://samples/2026", false),
            ("s3://samples/red/.. ", "s3://samples/red", false),
            ("s3://samples/red/.\t./blue", "s3://samples/red", false),
            ("s3://samples/red/..%2fblue", "s3://samples/red", false),
            ("gs://samples/red", "s3://samples", false),
        ] {
            let found = enclosing(&normalize(url)).contains(&normalize(location).as_str());
            assert_eq!(found, contains, "{url:?} in {location}");
        }
    }

    #[test]
    fn outermost_location_comes_first() {
        assert_eq!(enclosing("file:///a/b"), ["file:///", "file:///a", "file:///a/b"]);
        assert_eq!(enclosing("s3://bucket/a"), ["s3://bucket", "s3://bucket/a"]);
    }
}
