//! Encodes a dataset's key prefix as an option of `kv-server --dataset` or `scan-worker --kv`.
//!
//! The usual form, `prefix=`, cannot escape the characters that separate options. A prefix that contains one is passed
//! as `prefix_hex=` instead.

/// Returns the `NAME=VALUE` option that sets `prefix`.
pub fn to_option(prefix: &str) -> String {
    if prefix.contains([',', '&', ' ']) {
        format!("prefix_hex={}", hex::encode(prefix))
    } else {
        format!("prefix={prefix}")
    }
}

/// Parses the value of `prefix_hex`. Returns `None` unless it is hex-encoded UTF-8.
pub fn from_hex(value: &str) -> Option<String> {
    String::from_utf8(hex::decode(value).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_only_prefixes_with_a_separator() {
        let expected = ["prefix=%20:", "prefix_hex=612c", "prefix_hex=6126", "prefix_hex=6120"];
        assert_eq!(["%20:", "a,", "a&", "a "].map(to_option), expected);
    }

    #[test]
    fn decodes_only_hex_encoded_utf8() {
        assert_eq!(["c3a926", "6", "zz", "ff"].map(from_hex), [Some("é&".to_owned()), None, None, None]);
    }
}
