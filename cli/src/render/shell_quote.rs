//! Shell quoting for suggested commands.

/// Quotes text as one shell word. Returns `None` if it has characters that a terminal would not display faithfully.
pub fn shell_quote(text: &str) -> Option<String> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "/._-+=,:@%".contains(letter);
    if text.chars().any(corpus::is_deceptive) {
        None
    } else if !text.is_empty() && text.chars().all(is_plain) {
        Some(text.to_owned())
    } else {
        Some(format!("'{}'", text.replace('\'', r"'\''")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_shell_metacharacters() {
        for (text, expected) in [
            ("/srv/my-rules_2.yar", Some("/srv/my-rules_2.yar")),
            ("my rules", Some("'my rules'")),
            ("it's $HOME", Some(r"'it'\''s $HOME'")),
            ("", Some("''")),
            ("a\nb", None),
        ] {
            assert_eq!(shell_quote(text).as_deref(), expected);
        }
    }
}
