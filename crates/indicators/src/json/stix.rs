//! Reads the indicators and the observed objects of STIX 2.0 and 2.1.
//!
//! Each value that a pattern tests for equality becomes an indicator of its own. Expiry times are ignored, because
//! stored files may be older.

use std::collections::HashSet;

use serde_json::Value;

use super::{Object, Scope, Walker, elements, marked_role, text};
use crate::{
    IndicatorRole, ReadError, SkippedReason,
    collector::{Item, one_line},
    hint::Hint,
};

/// Returns whether `object` has a type, and an ID that starts with it.
pub(super) fn is_object(object: &Object) -> bool {
    let suffix = text(object, "type").and_then(|type_name| text(object, "id")?.strip_prefix(type_name));
    suffix.is_some_and(|suffix| suffix.starts_with("--"))
}

pub(super) fn read(walker: &mut Walker, object: &Object, outer: Scope) -> Result<(), ReadError> {
    walker.format = "STIX 2";
    let mut labels = elements(object, "indicator_types").iter().chain(elements(object, "labels"));
    let role = if labels.any(|label| label == "benign") { IndicatorRole::Allowed } else { IndicatorRole::Listed };
    let label = one_line(text(object, "name").or(text(object, "description")).unwrap_or(outer.label));
    let scope = Scope { label: &label, role: marked_role(object, outer.role.max(role)), ..Scope::ROOT };
    match text(object, "type").unwrap_or_default() {
        "bundle" | "observed-data" => read_members(walker, object, scope)?,
        "indicator" => read_pattern(walker, object, scope)?,
        "file" | "artifact" => {
            object.get("hashes").map_or(Ok(()), |hashes| walker.value(hashes, scope))?;
            text(object, "name").map_or(Ok(()), |name| walker.add_typed("filename", name, scope))?;
        }
        "x509-certificate" => {
            let scope = Scope { hint: Hint::OtherDigest, ..scope };
            object.get("hashes").map_or(Ok(()), |hashes| walker.value(hashes, scope))?;
        }
        type_name => {
            let name = text(object, "name").filter(|_| type_name == "mutex");
            let value = text(object, "value").or(text(object, "key")).or(name);
            value.map_or(Ok(()), |value| walker.add_typed(type_name, value, scope))?;
        }
    }
    text(object, "description").map_or(Ok(()), |description| walker.add_mentions(description, scope))
}

/// Reads the members of a bundle, or of the observed data of STIX 2.0. Revoking one version revokes all.
fn read_members(walker: &mut Walker, object: &Object, scope: Scope) -> Result<(), ReadError> {
    let observed = object.get("objects").and_then(Value::as_object).into_iter().flat_map(Object::values);
    let members: Vec<_> = elements(object, "objects").iter().chain(observed).filter_map(Value::as_object).collect();
    let is_revoked = |member: &Object| member.get("revoked") == Some(&Value::Bool(true));
    let revoked: HashSet<_> = members.iter().filter(|it| is_revoked(it)).filter_map(|it| text(it, "id")).collect();
    members.iter().try_for_each(|member| {
        let is_revoked = text(member, "id").is_some_and(|id| revoked.contains(id));
        read(walker, member, Scope { role: if is_revoked { IndicatorRole::Revoked } else { scope.role }, ..scope })
    })
}

fn read_pattern(walker: &mut Walker, indicator: &Object, scope: Scope) -> Result<(), ReadError> {
    let pattern = text(indicator, "pattern").unwrap_or_default();
    let unsupported = |text: &str| vec![Item::skipped(SkippedReason::Unsupported, text)];
    let comparisons = match text(indicator, "pattern_type").unwrap_or("stix") {
        "stix" => comparisons(pattern),
        "yara" => return walker.add_typed("yara", pattern, scope),
        _ => Vec::new(),
    };
    if comparisons.is_empty() {
        return walker.add(unsupported(pattern), scope);
    }
    for Comparison { path, is_equality, value } in comparisons {
        match type_of_path(&path).filter(|_| is_equality) {
            Some(type_name) => walker.add_typed(type_name, &value, scope)?,
            None if path.ends_with("_ref.type") => {}
            None => walker.add(unsupported(&format!("{path} {value}")), scope)?,
        }
    }
    Ok(())
}

/// Returns the type of the values at an object path such as `file:hashes.SHA-256`.
fn type_of_path(path: &str) -> Option<&str> {
    let (object, property) = path.split_once(':')?;
    let is_part_of_file = ["sections", "header", "streams"].iter().any(|part| property.contains(part));
    match (object, property.split_once("hashes.")) {
        ("x509-certificate", Some(_)) => Some("certificate"),
        (_, Some(_)) if is_part_of_file => Some("imphash"),
        (_, Some((_, algorithm))) => Some(algorithm),
        _ if property.ends_with("imphash") => Some("imphash"),
        ("file", _) if property == "name" => Some("filename"),
        ("domain-name" | "hostname" | "ipv4-addr" | "ipv6-addr" | "url" | "network-traffic", _) => {
            property.ends_with("value").then_some("host")
        }
        _ => None,
    }
}

/// A comparison of an object path with a string.
struct Comparison {
    path: String,
    is_equality: bool,
    value: String,
}

/// Returns the comparisons in a pattern, with one for each element of a set.
fn comparisons(pattern: &str) -> Vec<Comparison> {
    let (mut found, mut head, mut rest) = (Vec::<Comparison>::new(), String::new(), pattern);
    while let Some((before, quoted)) = rest.split_once('\'') {
        let value;
        (value, rest) = unquote(quoted);
        head.push_str(before);
        // A key with a hyphen is quoted too.
        if before.ends_with('.') {
            head.push_str(&value);
            continue;
        }
        let subject = match found.last() {
            Some(last) if head.trim() == "," => Some((last.path.clone(), last.is_equality)),
            _ => subject(&head),
        };
        found.extend(subject.map(|(path, is_equality)| Comparison { path, is_equality, value }));
        head.clear();
    }
    found
}

/// Returns the last object path in `head`, and whether the operator after it tests for equality.
fn subject(head: &str) -> Option<(String, bool)> {
    let colon = head.rfind(':')?;
    let start = head[..colon].trim_end_matches(|it: char| it.is_ascii_alphanumeric() || it == '-').len();
    let end = head[colon..].find([' ', '\n', '=', '!', '<', '>']).map_or(head.len(), |length| colon + length);
    let operator = head[end..].trim().trim_end_matches('(').trim_end();
    Some((one_line(&head[start..end]), matches!(operator, "=" | "==" | "IN")))
}

/// Returns the string that starts after an opening quote, and the text after its closing quote.
fn unquote(text: &str) -> (String, &str) {
    let (mut value, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next().filter(|it| *it != '\'') {
        value.extend(if character == '\\' { characters.next() } else { Some(character) });
    }
    (value, characters.as_str())
}
