//! `KV.VERSION` and `KV.DATASETS`, which report the served version and the progress of updates.

use resp::{Reply, Request};

use super::{Flow, Lane, executor::Context};

/// Handles `KV.VERSION`. Replies with the version that a dataset serves, or null if no version is served. The client
/// may omit the dataset name if there is only one dataset.
pub(super) fn version(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let specs = context.shared.catalog.specs();
    let index = match (request.len(), request.get(1)) {
        (1, _) if specs.len() == 1 => Some(0),
        (1, _) => return context.error("ERR several datasets are served: name one"),
        (2, Some(name)) => specs.iter().position(|spec| spec.name.as_bytes() == name),
        _more => return context.error("ERR wrong number of arguments for 'kv.version' command"),
    };
    let Some(index) = index else { return context.error("ERR no such dataset") };
    let version =
        context.serving.datasets().get(index).and_then(|dataset| dataset.current.as_ref()).map(|it| it.label());
    match version {
        Some(version) => context.reply().bulk(version.as_bytes()),
        None => context.reply().null(),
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
