//! Reads JSON and JSON Lines. STIX 2 and MISP objects are recognised at any depth, and others are searched by value.

mod misp;
mod stix;

use serde_json::{Deserializer, Map, Value};

use crate::{
    IndicatorRole, Placement, ReadError, cell,
    collector::{Collector, Item, Record, one_line},
    hashes,
    hint::{self, Hint, LABEL_NAMES, TYPE_NAMES, VALUE_NAMES},
};

/// Maximum number of values, which take at least 72 bytes each while they are read.
const MAX_VALUES: usize = 5_000_000;

type Object = Map<String, Value>;

/// Reads `text` and returns `true` if it is JSON.
pub(crate) fn read(text: &str, out: &mut Collector) -> Result<bool, ReadError> {
    let start = text.trim_start();
    let Some(inner) = start.strip_prefix(['{', '[']).map(str::trim_start) else { return Ok(false) };
    if !inner.starts_with(['"', '{', '[', '}', ']']) {
        return Ok(false);
    }
    if text.bytes().filter(|byte| matches!(byte, b',' | b'[' | b'{')).count() > MAX_VALUES {
        return Err(ReadError::TooManyValues { limit: MAX_VALUES });
    }
    // The parser limits nesting to 128 levels, which also bounds the recursion below.
    match Deserializer::from_str(text).into_iter().collect::<Result<Vec<Value>, _>>() {
        Ok(documents) => {
            let mut walker = Walker { out, format: "JSON" };
            walker.array(&documents, Scope::ROOT)?;
            walker.out.end_part(walker.format, false);
            Ok(true)
        }
        Err(error) => {
            out.warn(format!("it is not valid JSON ({error}), so it was read as text; check that it is complete"));
            Ok(false)
        }
    }
}

/// The context that a value inherits from its enclosing objects.
#[derive(Clone, Copy)]
struct Scope<'a> {
    label: &'a str,
    role: IndicatorRole,
    hint: Hint,
    /// The role of a hash. It is only mentioned under an unknown key, so that the token or the request ID in an error
    /// response does not become a hash list.
    hash_role: IndicatorRole,
    placement: Placement,
}

impl Scope<'_> {
    const ROOT: Self = Self {
        label: "",
        role: IndicatorRole::Listed,
        hint: Hint::None,
        hash_role: IndicatorRole::Listed,
        placement: Placement::List,
    };
}

struct Walker<'o> {
    out: &'o mut Collector,
    format: &'static str,
}

impl Walker<'_> {
    fn value(&mut self, value: &Value, scope: Scope) -> Result<(), ReadError> {
        match value {
            Value::String(text) => self.add(cell::read(text.trim(), scope.hint), scope),
            Value::Array(values) if scope.hint == Hint::None && values.iter().all(is_bare_hash) => {
                self.array(values, Scope { hash_role: IndicatorRole::Listed, ..scope })
            }
            Value::Array(values) => self.array(values, scope),
            Value::Object(object) if stix::is_object(object) => stix::read(self, object, scope),
            Value::Object(object) if misp::is_object(object) => misp::read(self, object, scope),
            Value::Object(object) => self.object(object, scope),
            Value::Null | Value::Bool(_) | Value::Number(_) => Ok(()),
        }
    }

    fn array(&mut self, values: &[Value], scope: Scope) -> Result<(), ReadError> {
        values.iter().try_for_each(|value| self.value(value, scope))
    }

    /// Reads an object like the row of a table.
    fn object(&mut self, object: &Object, outer: Scope) -> Result<(), ReadError> {
        let fields: Vec<_> = object.iter().map(|(key, value)| (hint::normalize(key), key.as_str(), value)).collect();
        let text_of = |wanted: &&str| {
            let (_, _, value) = fields.iter().find(|(name, ..)| name == *wanted)?;
            value.as_str().filter(|text| !hint::is_blank(text))
        };
        let label = one_line(LABEL_NAMES.iter().find_map(text_of).unwrap_or(outer.label));
        let type_name = TYPE_NAMES.iter().find_map(text_of).filter(|name| name.len() <= 64);
        let rank = |key: &str, value: &Value| {
            value.as_str().filter(|it| hashes::has_any(it)).and_then(|_| hint::hash_rank(key))
        };
        let strongest = fields.iter().filter_map(|(_, key, value)| rank(key, value)).max();
        let scope = Scope { label: &label, role: marked_role(object, outer.role), ..outer };
        for (name, key, value) in &fields {
            let is_value = VALUE_NAMES.contains(&name.as_str()) || (name == "id" && type_name == Some("file"));
            if let (true, Some(type_name), Some(text)) = (is_value, type_name, value.as_str()) {
                self.add_typed(type_name, text, scope)?;
                continue;
            }
            // A map may have hashes as its keys, and their labels as its values.
            if hashes::has_any(key) {
                let label = value.as_str().unwrap_or(scope.label);
                self.add(cell::read(key, outer.hint), Scope { label, hash_role: IndicatorRole::Listed, ..scope })?;
            }
            let hint = hint_of_key(key, name, outer.hint);
            let hash_role = match rank(key, value) {
                Some(rank) if rank > 0 && Some(rank) < strongest => IndicatorRole::Alias,
                _ if hint == Hint::Hash || is_value => IndicatorRole::Listed,
                _ => IndicatorRole::Mentioned,
            };
            // The key `url` often has the address of the report itself.
            let is_declared = is_value || (hint.names_indicators() && name != "url");
            let placement = if is_declared { Placement::Declared } else { scope.placement };
            self.value(value, Scope { hint, hash_role, placement, ..scope })?;
        }
        Ok(())
    }

    /// Adds a value whose type is given beside it.
    fn add_typed(&mut self, type_name: &str, value: &str, scope: Scope) -> Result<(), ReadError> {
        let is_incidental = cell::hint_of_type(type_name).excludes_hashes();
        let hash_role = if is_incidental { IndicatorRole::Mentioned } else { IndicatorRole::Listed };
        let items = cell::read_typed(type_name, value.trim());
        self.out.check_unread(0, &items, || format!("{type_name}: {value}"));
        self.add(items, Scope { hint: Hint::None, hash_role, placement: Placement::Declared, ..scope })
    }

    /// Adds the values that a description mentions.
    fn add_mentions(&mut self, text: &str, scope: Scope) -> Result<(), ReadError> {
        let scope = Scope { hint: Hint::Context, hash_role: IndicatorRole::Mentioned, ..scope };
        self.add(cell::read(text, Hint::Context), scope)
    }

    fn add(&mut self, mut items: Vec<Item>, scope: Scope) -> Result<(), ReadError> {
        if items.is_empty() {
            return Ok(());
        }
        for item in &mut items {
            item.demote_hash(scope.hash_role);
            if scope.hint.is_context() || scope.hint == Hint::Unsupported {
                item.demote_text();
            }
        }
        self.out.add(0, Record { items, label: scope.label.to_owned(), role: scope.role }, scope.placement)
    }
}

fn is_bare_hash(value: &Value) -> bool {
    value.as_str().is_some_and(hashes::is_hex)
}

/// Returns the hint for the value of `key`, whose normalized form is `name`, in an object that has the hint `outer`.
fn hint_of_key(key: &str, name: &str, outer: Hint) -> Hint {
    match Hint::of(key) {
        _ if outer == Hint::OtherDigest || name == "sections" => Hint::OtherDigest,
        Hint::None if outer.is_context() || outer == Hint::Hash => outer,
        hint => hint,
    }
}

/// Returns the role that the fields of an object give it, or else `outer`.
fn marked_role(object: &Object, outer: IndicatorRole) -> IndicatorRole {
    let role_of = |(key, value): (&String, &Value)| match value {
        Value::String(text) => hint::role_of(&hint::normalize(key), text),
        Value::Bool(_) | Value::Number(_) => hint::role_of(&hint::normalize(key), &value.to_string()),
        Value::Null | Value::Array(_) | Value::Object(_) => None,
    };
    object.iter().filter_map(role_of).fold(outer, IndicatorRole::max)
}

/// Returns the string at `key`, unless it is empty.
fn text<'a>(object: &'a Object, key: &str) -> Option<&'a str> {
    object.get(key)?.as_str().filter(|text| !text.is_empty())
}

/// Returns the elements of the array at `key`.
fn elements<'a>(object: &'a Object, key: &str) -> &'a [Value] {
    object.get(key).and_then(Value::as_array).map_or(&[], Vec::as_slice)
}
