//! Keeps the secrets in messages out of `Debug` output.

use std::fmt;

use crate::v1::Secret;

impl Secret {
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into() }
    }

    /// Returns the text, which must not be logged.
    pub fn expose(&self) -> &str {
        &self.text
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Secret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1;

    #[test]
    fn requests_do_not_print_their_secrets() {
        let secret = || Some(Secret::new("hunter2"));
        let destination = v1::PutDestinationRequest { url: secret(), secret: secret(), ..Default::default() };
        let credentials =
            Some(v1::FeedCredentials { username: "ada".into(), password: secret(), header: String::new() });
        let printed = format!("{destination:?} {:?}", v1::PutFeedRequest { credentials, ..Default::default() });
        assert_eq!((printed.contains("hunter2"), printed.matches("Secret(..)").count()), (false, 3));

        let request = v1::ScanFileWish { passwords: vec![Secret::new("hunter2")], ..Default::default() };
        let order = v1::ScanFileOrder { passwords: request.passwords.clone(), ..Default::default() };
        assert!(!format!("{request:?} {order:?}").contains("hunter2"));
    }
}
