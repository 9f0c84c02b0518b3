//! Fuzzes the glob patterns of KEYS and SCAN. Matching must not panic or exceed libFuzzer's timeout.

use resp::{glob_matches, literal_prefix};

pub(crate) fn check(data: &[u8]) {
    let Some((length, rest)) = data.split_first() else { return };
    let (pattern, text) = rest.split_at(rest.len().min(usize::from(*length)));
    if glob_matches(pattern, text, false) {
        assert!(text.starts_with(literal_prefix(pattern)), "a match lacks the pattern's literal prefix");
    }
    // Check only that case-insensitive matching does not panic. It can reject text that matched above: as in Redis,
    // range bounds are case-folded too, so `[A-z]` matches fewer characters.
    glob_matches(pattern, text, true);
    assert!(glob_matches(b"*", text, false));
}
