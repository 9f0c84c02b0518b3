//! Converts user names from other systems to names that are valid in a Dragnet identity. The original names may contain
//! any character.

use types::{Digest, Name};

/// Maximum length of the readable prefix of a generated user name. Leaves room for the suffix: a hyphen and 12 hex
/// digits.
const MAX_LABEL_BYTES: usize = Name::MAX_LEN - 13;

/// Converts a local account name to a [`Name`]. If the account name is not a valid `Name`, generates a similar name
/// with [`unique`].
pub fn of_account(account: &str) -> Name {
    Name::new(account).unwrap_or_else(|_| unique(account, &[account]))
}

/// Returns a name that resembles `label` and ends with a digest of `id`, such as `analyst-example.com-3f2a9c81d07e`.
pub fn unique(label: &str, id: &[&str]) -> Name {
    let mut name = String::new();
    for character in label.chars() {
        if name.len() == MAX_LABEL_BYTES {
            break;
        }
        if character.is_ascii_alphanumeric() {
            name.push(character.to_ascii_lowercase());
        } else if name.ends_with(|last: char| last.is_ascii_alphanumeric()) {
            name.push(if character == '.' { '.' } else { '-' });
        }
    }
    let label = Some(name.trim_end_matches(['.', '-'])).filter(|label| !label.is_empty()).unwrap_or("user");
    let digest = Digest::of_parts(id.iter().map(|part| part.as_bytes())).short();
    Name::new(format!("{label}-{digest}")).expect("only valid characters and no adjacent separators remain")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn different_accounts_get_different_valid_names() {
        let pieces = ["", "a", "A", ".", "-", "_", "@", "ä", "\n", &"x".repeat(49)];
        let accounts: BTreeSet<_> =
            pieces.iter().flat_map(|a| pieces.iter().flat_map(move |b| pieces.map(|c| format!("{a}{b}{c}")))).collect();
        let names: BTreeSet<_> = accounts.iter().map(|account| of_account(account)).collect();
        assert_eq!(names.len(), accounts.len());
        assert!(names.iter().all(|name| of_account(name.as_str()) == *name));
    }

    #[test]
    fn names_stay_readable() {
        assert_eq!(of_account("root").as_str(), "root");
        assert!(unique("On.Call+soc@example.com", &["1"]).as_str().starts_with("on.call-soc-example.com-"));
        assert!(unique("分析", &["1"]).as_str().starts_with("user-"));
    }
}
