//! `KV.VERSION` and `KV.DATASETS`, which report the served version and the progress of updates.

use dataset::KeyLoss;
use resp::{Reply, Request};

use super::{Flow, Lane, executor::Context};

pub(super) const NO_SUCH_DATASET: &str = "ERR no such dataset";

/// Handles `KV.VERSION`. Replies with the version that a dataset serves, or null if no version is served. The client
/// may omit the dataset name if there is only one dataset.
///
/// With `WITHKEYLOSS` after the name, replies with an array: the version, and if that awaits confirmation, the previous
/// and the present number of keys.
pub(super) fn version(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let catalog = &context.shared.catalog;
    let with_key_loss =
        request.len() == 3 && request.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"withkeyloss"));
    let index = match request.get(1) {
        None if catalog.specs().len() == 1 => Some(0),
        None => return context.error("ERR several datasets are served: name one"),
        Some(name) if request.len() == 2 || with_key_loss => catalog.index_of(name),
        Some(_) => return context.error("ERR wrong number of arguments for 'kv.version' command"),
    };
    let Some(index) = index else { return context.error(NO_SUCH_DATASET) };
    let Some(version) = context.serving.datasets().get(index).and_then(|dataset| dataset.current.as_ref()) else {
        context.reply().null();
        return Flow::Done;
    };
    let counts = match version.id().and_then(|id| catalog.key_loss(index, *id)) {
        Some(KeyLoss { previous_keys, keys }) if with_key_loss => vec![previous_keys, keys],
        Some(_) | None => Vec::new(),
    };
    let mut reply = context.reply();
    if with_key_loss {
        reply.array(1 + counts.len());
    }
    reply.bulk(version.label().as_bytes());
    for count in counts {
        reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    Flow::Done
}

/// Replies with one map per dataset, with the same fields as `GET /datasets`.
pub(super) fn datasets(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    // This may block indefinitely, because a switch holds the status lock while it writes to the disk. Use the scan
    // lane, so that a hung disk does not tie up the threads that serve reads.
    if let Some(flow) = context.require_lane(Lane::ScanPool) {
        return flow;
    }
    let mut states = (context.shared.datasets)();
    states.sort_all_objects();
    let mut reply = context.reply();
    match states {
        serde_json::Value::Array(states) => {
            reply.array(states.len());
            states.iter().for_each(|state| write_json(&mut reply, state));
        }
        other => write_json(&mut reply, &other),
    }
    Flow::Done
}

/// Writes JSON as a RESP reply. Values with no RESP equivalent are written as strings.
fn write_json(reply: &mut Reply<'_>, value: &serde_json::Value) {
    use serde_json::Value;
    match value {
        Value::Null => reply.null(),
        Value::Bool(value) => reply.boolean(*value),
        Value::Number(number) => match number.as_i64() {
            Some(integer) => reply.integer(integer),
            None => reply.bulk(number.to_string().as_bytes()),
        },
        Value::String(text) => reply.bulk(text.as_bytes()),
        Value::Array(values) => {
            reply.array(values.len());
            values.iter().for_each(|value| write_json(reply, value));
        }
        Value::Object(fields) => {
            reply.map(fields.len());
            for (name, value) in fields {
                reply.bulk(name.as_bytes());
                write_json(reply, value);
            }
        }
    }
}
