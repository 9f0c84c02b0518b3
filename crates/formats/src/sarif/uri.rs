//! Converts paths and member names to the URIs of SARIF.

use percent_encoding::{AsciiSet, percent_encode};
use serde_json::{Value, json};

use crate::link::COMPONENT;

const PATH: &AsciiSet = &COMPONENT.remove(b'/');

/// Returns the `artifactLocation` of a stored file. Relative paths stay relative, so that a SARIF consumer can find the
/// file in its own checkout of the repository.
pub(super) fn artifact_location(path: &[u8]) -> Value {
    if path.starts_with(b"/") {
        return json!({"uri": format!("file://{}", percent_encode(path, PATH))});
    }
    if let Some((scheme, rest)) = split_scheme(path) {
        return json!({"uri": format!("{scheme}://{}", percent_encode(rest, PATH))});
    }
    let names = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
    let names: Vec<_> = names.map(|name| percent_encode(name, COMPONENT).to_string()).collect();
    json!({"uri": if names.is_empty() { ".".to_owned() } else { names.join("/") }, "uriBaseId": "%SRCROOT%"})
}

/// Returns the URI of a member within its archive.
///
/// If the name has an empty, `.` or `..` component, all slashes are percent-encoded. This stops the URI from resolving
/// to another location.
pub(super) fn of_member(name: &str) -> String {
    let is_plain = name.split('/').all(|part| !matches!(part, "" | "." | ".."));
    format!("/{}", percent_encode(name.as_bytes(), if is_plain { PATH } else { COMPONENT }))
}

/// Splits the URL of an object, such as `s3://bucket/key`, after its scheme.
fn split_scheme(path: &[u8]) -> Option<(&str, &[u8])> {
    let (scheme, rest) = path.split_at(path.iter().position(|byte| !byte.is_ascii_alphanumeric())?);
    let rest = rest.strip_prefix(b"://").filter(|_| scheme.first().is_some_and(u8::is_ascii_alphabetic))?;
    Some((str::from_utf8(scheme).ok()?, rest))
}
