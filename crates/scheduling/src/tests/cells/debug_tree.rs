//! Parses derived `Debug` output. It shows every field, including those that serialization or an export leaves out.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
};

/// The values that each field has had, by `Type.field`.
pub(super) type FieldValues = BTreeMap<String, BTreeSet<String>>;

/// Splits text at the commas that are outside brackets and strings.
pub(super) fn items(text: &str) -> Vec<&str> {
    let (mut items, mut start) = (Vec::new(), 0);
    for (at, ..) in brackets_and_commas(text).filter(|(_, symbol, depth)| (*symbol, *depth) == (',', 0)) {
        items.push(text[start..at].trim());
        start = at + 1;
    }
    items.extend(Some(text[start..].trim()).filter(|last| !last.is_empty()));
    items
}

/// Returns the text with the entries of all maps and sets sorted, and adds the fields of all structs to `values`.
pub(super) fn canonical(text: &str, values: &mut FieldValues) -> String {
    let mut outermost = brackets_and_commas(text).filter(|(_, symbol, depth)| *symbol != ',' && *depth == 0);
    let (Some((open, bracket, _)), Some((close, ..))) = (outermost.next(), outermost.next()) else {
        return text.to_owned();
    };
    let mut inner: Vec<_> = items(&text[open + 1..close]).into_iter().map(|item| canonical(item, values)).collect();
    let type_name = text[..open].strip_suffix(' ').and_then(|before| before.rsplit(' ').next());
    match type_name.filter(|name| bracket == '{' && name.chars().all(char::is_alphanumeric)) {
        Some(type_name) => {
            for (field, value) in inner.iter().filter_map(|item| item.split_once(": ")) {
                values.entry(format!("{type_name}.{field}")).or_default().insert(value.to_owned());
            }
        }
        None if bracket == '{' => inner.sort(),
        None => {}
    }
    format!("{}{}{}{}", &text[..=open], inner.join(", "), &text[close..=close], canonical(&text[close + 1..], values))
}

/// Returns the brackets and commas outside strings, each with its position and the number of brackets around it.
fn brackets_and_commas(text: &str) -> impl Iterator<Item = (usize, char, usize)> {
    let bytes = text.as_bytes();
    let (mut next, mut depth, mut is_quoted) = (0, 0, false);
    // Iterator adapters are slow without optimization, and this loop reads each byte once per level of nesting.
    iter::from_fn(move || {
        while next < bytes.len() {
            let at = next;
            next += 1;
            match bytes[at] {
                b'\\' => next += 1,
                b'"' => is_quoted = !is_quoted,
                _ if is_quoted => {}
                symbol @ (b'(' | b'[' | b'{') => {
                    depth += 1;
                    return Some((at, char::from(symbol), depth - 1));
                }
                symbol @ (b')' | b']' | b'}') => {
                    depth -= 1;
                    return Some((at, char::from(symbol), depth));
                }
                b',' => return Some((at, ',', depth)),
                _ => {}
            }
        }
        None
    })
}

#[test]
fn maps_are_sorted_and_fields_are_collected() {
    let mut values = FieldValues::new();
    let text = r#"Outer { map: {2: Inner { text: "\"}, " }, 1: Inner { text: "" }}, list: [2, 1] }"#;
    let sorted = r#"Outer {map: {1: Inner {text: ""}, 2: Inner {text: "\"}, "}}, list: [2, 1]}"#;
    assert_eq!(canonical(text, &mut values), sorted);
    let counts: Vec<_> = values.iter().map(|(field, values)| (field.as_str(), values.len())).collect();
    assert_eq!(counts, [("Inner.text", 2), ("Outer.list", 1), ("Outer.map", 1)]);
}
