//! Reads the attributes of MISP events and objects. Tags, galaxies and related events hold no indicators of the event.

use serde_json::Value;

use super::{Object, Scope, Walker, elements, marked_role, text};
use crate::{IndicatorRole, ReadError, collector::one_line};

/// Returns whether `object` is an event, a MISP object or an attribute.
pub(super) fn is_object(object: &Object) -> bool {
    let is_attribute = object.contains_key("to_ids") && text(object, "type").is_some() && object.contains_key("value");
    is_attribute || ["Attribute", "Object"].iter().any(|key| object.get(*key).is_some_and(Value::is_array))
}

pub(super) fn read(walker: &mut Walker, object: &Object, outer: Scope) -> Result<(), ReadError> {
    walker.format = "MISP JSON";
    // The results of a search have the event inside each attribute.
    let event = object.get("Event").and_then(Value::as_object).and_then(|event| text(event, "info"));
    let label = one_line(text(object, "comment").or(text(object, "info")).or(event).unwrap_or(outer.label));
    let is_deleted = object.get("deleted").is_some_and(|deleted| *deleted == true || deleted == "1");
    let role = if is_deleted { IndicatorRole::Revoked } else { marked_role(object, outer.role) };
    let scope = Scope { label: &label, role, ..Scope::ROOT };
    if let (Some(type_name), Some(value)) = (text(object, "type"), text(object, "value")) {
        walker.add_typed(type_name, value, scope)?;
    }
    walker.array(elements(object, "Attribute"), scope)?;
    walker.array(elements(object, "Object"), scope)?;
    let reports = elements(object, "EventReport").iter().filter_map(|report| text(report.as_object()?, "content"));
    reports.chain(text(object, "comment")).try_for_each(|description| walker.add_mentions(description, scope))
}
