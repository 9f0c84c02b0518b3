//! Fuzzes the fields of cron expressions. Parsing must not panic, and must select only values that the field allows.

// Include this one file, because building the whole operator crate with instrumentation takes too long.
#[path = "../../operator/src/controllers/dataset/build/cron_field.rs"]
mod cron_field;

use cron_field::{DAY, HOUR, MINUTE, MONTH, WEEKDAY, is_wildcard};

pub(crate) fn check(text: &str) {
    for field in [MINUTE, HOUR, DAY, MONTH, WEEKDAY] {
        let Some(values) = field.parse(text) else { continue };
        assert!(values.iter().all(|value| field.range.contains(&value)), "invalid {}", field.name);
        let listed: Vec<String> = values.iter().map(|value| value.to_string()).collect();
        assert_eq!(field.parse(&listed.join(",")), Some(values));
        assert!(!is_wildcard(text) || field.parse("*") == Some(values), "a wildcard omits a {}", field.name);
    }
}
