//! Fuzzes the names of secret headers. An accepted name must not be able to end its header or start another, and case
//! must not matter.

use types::check_header_name;

pub(crate) fn check(name: &str) {
    let result = check_header_name(name);
    assert_eq!(result, check_header_name(&name.to_ascii_uppercase()));
    if result.is_ok() {
        assert!(!name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b':'));
    }
}
