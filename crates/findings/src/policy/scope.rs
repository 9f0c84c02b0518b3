//! Detects path patterns that cover all files of a corpus, or of all corpora.

use types::SuppressionTarget;

use super::glob;

/// Keys that only wildcards match. A pattern that matches both is taken to match every key.
const ANY_KEYS: [&[u8]; 2] = [&[2; 12], b"\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02\x02/\x02"];

/// Returns whether a path pattern covers every present and future file of the corpus at `url`.
pub fn covers_corpus(pattern: &str, url: &str) -> bool {
    let mut root = glob::local_path(url).unwrap_or_else(|| url.as_bytes().to_vec());
    if !root.ends_with(b"/") {
        root.push(b'/');
    }
    covers_root(pattern, &root)
}

/// Checks that a new suppression does not cover every rule in all directories or in all buckets.
///
/// Stored suppressions need not pass this check, because earlier releases accepted some such patterns.
pub fn check_scope(target: &SuppressionTarget) -> Result<(), String> {
    let SuppressionTarget::Rule { ruleset: _, rule, path } = target else { return Ok(()) };
    let roots: [&[u8]; 2] = [b"/\x02/", b"s3://\x02/"];
    if is_url_of_everything(path) || roots.iter().any(|root| covers_root(path, root)) {
        // The pattern is as wide as `*`, so the same limit on the rule applies.
        return SuppressionTarget::Rule { ruleset: None, rule: rule.clone(), path: "*".to_owned() }.validate();
    }
    Ok(())
}

/// Returns whether a pattern is a URL with nothing but separators and wildcards after its scheme.
fn is_url_of_everything(pattern: &str) -> bool {
    let decoded = percent_encoding::percent_decode_str(pattern).decode_utf8_lossy().to_ascii_lowercase();
    let decoded = decoded.replace('\\', "/");
    let local = decoded.strip_prefix("file://localhost").or_else(|| decoded.strip_prefix("file:"));
    let rest = local.or_else(|| glob::scheme(decoded.as_bytes()).map(|scheme| &decoded[scheme.len() + 1..]));
    rest.is_some_and(|rest| rest.trim_matches(['*', '?', '/', '.']).is_empty())
}

fn covers_root(pattern: &str, root: &[u8]) -> bool {
    let globs = glob::expand(pattern);
    ANY_KEYS.into_iter().all(|key| {
        let path = [root, key].concat();
        let folded = glob::fold(&path, path.len());
        globs.iter().any(|glob| glob.matches(&path, &folded, &(root.len()..path.len())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pattern_covers_a_corpus_if_it_matches_its_root() {
        for pattern in ["*", "**/test/**", "/srv", "/srv/test/my files/", "file:///srv/test/", "*files*", "??*"] {
            assert!(covers_corpus(pattern, "file:///srv/test/my%20files"), "{pattern}");
        }
        for pattern in ["test/*", "/srv/test/my files/*/*", "/srv/test/*.php", "/opt/*", "s3://*"] {
            assert!(!covers_corpus(pattern, "file:///srv/test/my%20files"), "{pattern}");
        }
        let covered = ["s3://bucket", "*/in/*", "s*", "in/*"].map(|it| covers_corpus(it, "s3://bucket/in/"));
        assert_eq!(covered, [true, true, false, false]);
    }

    #[test]
    fn every_spelling_of_every_rule_in_every_path_is_rejected() {
        let check = |rule: &str, path: &str| {
            check_scope(&SuppressionTarget::Rule { ruleset: None, rule: rule.to_owned(), path: path.to_owned() })
        };
        let local = ["file:///", "file:///*", "file:///%2a", "file:///./", "FILE:/", "file://localhost/", "*/*"];
        for path in local.into_iter().chain(["s3://", "gs://*/*", r"az:\\*", "*://*", "*:*"]) {
            assert!(check("?*", path).unwrap_err().contains("every rule in every path"), "{path}");
            assert_eq!(check("noisy", path), Ok(()), "{path}");
        }
        for path in ["file:///srv/", "s3://bucket/*", "s3://*/vendor/*", "*.js", "*!/*", "s*"] {
            assert_eq!(check("*", path), Ok(()), "{path}");
        }
    }
}
