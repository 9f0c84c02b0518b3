//! Describes the public feeds in help and errors.

use feeds::{PUBLIC_FEEDS, PublicFeed};

/// Returns the names of the public feeds, each after `prefix`, separated by commas.
pub(in crate::commands) fn names(prefix: &str) -> String {
    let names: Vec<_> = PUBLIC_FEEDS.iter().map(|feed| format!("{prefix}{}", feed.name)).collect();
    names.join(", ")
}

/// Returns indented lines with the name, description, licence and settings of each public feed.
pub(in crate::commands) fn table() -> String {
    let width = PUBLIC_FEEDS.iter().map(|feed| feed.name.len()).max().unwrap_or(0);
    let mut lines = Vec::new();
    for feed in PUBLIC_FEEDS {
        lines.push(format!("  {:<width$}   {}", feed.name, feed.description));
        lines.push(format!("  {:<width$}   Licence: {}", "", feed.licence));
        lines.push(format!("  {:<width$}   Settings: {}", "", settings(feed)));
    }
    lines.join("\n")
}

/// Returns the feed's settings as options of `dragnet feeds add`.
fn settings(feed: &PublicFeed) -> String {
    let mut options = Vec::new();
    if !feed.path.is_empty() {
        options.push(format!("--path {}", feed.path));
    }
    if feed.hash_lists {
        options.push("--hash-lists".to_owned());
    }
    if feed.skip_invalid {
        options.push("--skip-invalid".to_owned());
    }
    if !feed.conventions.is_default() {
        options.push(format!("--conventions {}", feed.conventions));
    }
    options.push(format!("--default-severity {}", feed.default_severity));
    options.join(" ")
}
