//! Fuzzes host patterns. A range of keys must never be ruled out for the host of one of its keys.

use types::HostPattern;

pub(crate) fn check(data: &[u8]) {
    let mut fields = data.split(|byte| *byte == 0).map(|field| &field[..field.len().min(256)]);
    let [before, after, first, second, third] = std::array::from_fn(|_| fields.next().unwrap_or_default());
    let text = format!("{}{{host}}{}", String::from_utf8_lossy(before), String::from_utf8_lossy(after));
    let Ok(pattern) = text.parse::<HostPattern>() else { return };
    assert_eq!(pattern.as_str().parse().as_ref(), Ok(&pattern), "the stored form is not stable");
    let mut keys = [first, second, third];
    keys.sort_unstable();
    let [start, key, end] = keys;
    if let Some(host) = pattern.host_of(key) {
        assert!(!host.is_empty() && !host.contains(&b'/'), "a host is one name, or a part of one");
        assert!(pattern.may_have(host, start, (key < end).then_some(end)), "a range with the host is ruled out");
    }
}
