//! Conventions for the objects that the operator creates from Kubernetes resources.

/// The operator's user name. No user can have it.
pub const OPERATOR: &str = "operator";
/// The prefix of a managed token's name, and of a managed suppression's reason.
pub const MARK: &str = "kubernetes:";
/// The prefix of every token's text. It lets secret scanners recognize tokens.
pub const TOKEN_PREFIX: &str = "dgnt_";

/// Returns whether the operator manages a token with this owner and name, or a suppression with this user and reason.
///
/// In a cluster without authentication, every caller is `anyone`, so only the mark shows ownership.
pub fn is_managed(user: &str, text: &str) -> bool {
    matches!(user, OPERATOR | "anyone") && text.starts_with(MARK)
}

/// Returns whether a caller, as the audit log and approvals name it, is the operator.
pub fn is_operator(caller: &str) -> bool {
    let user = caller.split_once(" via ").map_or(caller, |(user, _)| user);
    user == OPERATOR || (user.starts_with("spiffe://") && user.ends_with("/admin/operator"))
}

/// Returns the text of an API token, from its tenant and 64 random lower-case hex digits.
pub fn token_text(tenant: &str, random_hex: &str) -> String {
    format!("{TOKEN_PREFIX}{tenant}_{random_hex}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn operator_is_recognized_with_and_without_a_certificate() {
        let forwarded = "spiffe://d/ns/red/admin/operator via spiffe://d/router/r";
        assert_eq!(["operator", "spiffe://d/admin/operator", forwarded].map(is_operator), [true; 3]);
        let users = ["anyone", "account operator", "spiffe://d/admin/ada", "spiffe://d/ns/admin/analyst/operator"];
        assert_eq!(users.map(is_operator), [false; 4]);
    }

    #[test]
    fn managed_item_needs_both_the_user_and_the_mark() {
        assert_eq!(["operator", "anyone", "ada"].map(|user| is_managed(user, "kubernetes:a:1")), [true, true, false]);
        assert!(!is_managed("operator", "for kubernetes:a:1"));
    }
}
