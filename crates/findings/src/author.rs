//! Reads a rule's author from its metadata. Licences such as the Detection Rule License require it in every message
//! about a match.

use serde_json::Value;

use crate::Finding;

/// Maximum length of an author in bytes. Published rules need about 100.
pub const MAX_AUTHOR_BYTES: usize = 180;

impl Finding {
    /// Returns the author of the rule; see [`author_of_json`].
    pub fn author(&self) -> Option<String> {
        author_of_json(&self.metadata)
    }
}

/// Returns the values of `author`, in any case, from metadata in the form of [`Finding::metadata`].
///
/// Several values are joined with semicolons, and the result is cut at [`MAX_AUTHOR_BYTES`]. It is untrusted and not
/// escaped.
pub fn author_of_json(metadata: &str) -> Option<String> {
    const ELLIPSIS: &str = "…";
    let metadata: Vec<(String, Value)> = serde_json::from_str(metadata).ok()?;
    let entries = metadata.iter().filter(|(name, _)| name.eq_ignore_ascii_case("author"));
    let mut names: Vec<&str> = entries.filter_map(|(_, value)| value.as_str()).map(str::trim).collect();
    names.retain(|name| !name.is_empty());
    names.dedup();
    let mut author = names.join("; ");
    if author.len() > MAX_AUTHOR_BYTES {
        author.truncate(author.floor_char_boundary(MAX_AUTHOR_BYTES - ELLIPSIS.len()));
        author.push_str(ELLIPSIS);
    }
    (!author.is_empty()).then_some(author)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_authors_are_named_within_the_limit() {
        let several = r#"[["Author"," Ada "],["score",1],["author","Bo"],["author",""],["author",7]]"#;
        assert_eq!(author_of_json(several).as_deref(), Some("Ada; Bo"));
        assert_eq!(author_of_json(r#"[["authority","x"],["author"," "]]"#), None);
        let long = author_of_json(&format!(r#"[["author","{}"]]"#, "é".repeat(500))).unwrap();
        assert_eq!(long, "é".repeat(88) + "…");
    }
}
