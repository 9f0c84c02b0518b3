//! The subjects under which the access ledger stores facts about users.
//!
//! A name from an identity provider ends in a key, and a fact about that key applies under every label. Other names can
//! look the same, such as a certificate's `export-123456789012`. Facts about them have an exact subject.

/// The log format from which members apply facts that have an exact subject.
pub const EXACT_SUBJECT_FORMAT: u32 = 13;

/// Length of the digest at the end of a generated user name.
const USER_KEY_DIGITS: usize = 12;
/// Follows the name in an exact subject. No name contains it.
const EXACT_MARK: char = '!';

/// Returns the part of a user's name that the user cannot change.
///
/// A name from an identity provider consists of a label from the user's profile, `-`, and 12 hex digits that identify
/// the account. Its key is those digits. A name of any other form is its own key.
pub fn user_key(name: &str) -> &str {
    key_in(name).unwrap_or(name)
}

/// Returns the subject of facts that apply to this name only. It is the name itself unless that seems to end in a key.
pub fn exact_subject(name: &str) -> String {
    key_in(name).map_or_else(|| name.to_owned(), |_| format!("{name}{EXACT_MARK}"))
}

/// Returns the name in an exact subject that differs from its name, or `None` for any other subject.
pub fn exact_name(subject: &str) -> Option<&str> {
    subject.strip_suffix(EXACT_MARK)
}

fn key_in(name: &str) -> Option<&str> {
    let is_key = |it: &&str| it.len() == USER_KEY_DIGITS && it.bytes().all(|byte| byte.is_ascii_hexdigit());
    name.rsplit('-').next().filter(is_key)
}
