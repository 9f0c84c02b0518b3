//! Conventions for the API tokens and suppressions that the operator creates from Kubernetes resources.

/// The prefix of a managed token's name, and of a managed suppression's reason.
pub const MARK: &str = "kubernetes:";
/// The prefix of every token's text. It lets secret scanners recognize tokens.
pub const TOKEN_PREFIX: &str = "dgnt_";

/// Returns whether the operator manages a token with this owner and name, or a suppression with this user and reason.
///
/// In a cluster without authentication, every caller is `anyone`, so only the mark shows ownership.
pub fn is_managed(user: &str, text: &str) -> bool {
    matches!(user, "operator" | "anyone") && text.starts_with(MARK)
}

/// Returns the text of an API token, from its tenant and 64 random lower-case hex digits.
pub fn token_text(tenant: &str, random_hex: &str) -> String {
    format!("{TOKEN_PREFIX}{tenant}_{random_hex}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn managed_item_needs_both_the_user_and_the_mark() {
        assert_eq!(["operator", "anyone", "ada"].map(|user| is_managed(user, "kubernetes:a:1")), [true, true, false]);
        assert!(!is_managed("operator", "for kubernetes:a:1"));
    }
}
