//! Connection management commands.

use resp::{Request, parse_integer};
use service::clock;

use super::{
    Flow, Lane,
    executor::{Context, OUTPUT_FLUSH_BYTES},
};

pub(super) fn ping(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    match (request.len(), request.get(1)) {
        (1, _) => context.reply().simple("PONG"),
        (2, Some(message)) => return echo_message(context, message),
        _more => return context.error("ERR wrong number of arguments for 'ping' command"),
    }
    Flow::Done
}

pub(super) fn echo(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    echo_message(context, request.get(1).unwrap_or_default())
}

fn echo_message(context: &mut Context<'_>, message: &[u8]) -> Flow {
    if message.len() > OUTPUT_FLUSH_BYTES
        && let Some(flow) = context.require_lane(Lane::ReadPool)
    {
        return flow;
    }
    context.reply().bulk(message);
    Flow::Done
}

pub(super) fn select(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(db) = request.get(1).and_then(parse_integer) else { return context.not_an_integer() };
    if i32::try_from(db).is_err() {
        return context.error("ERR value is out of range, value must between -2147483648 and 2147483647");
    }
    if context.topology.is_some() && db != 0 {
        return context.error("ERR SELECT is not allowed in cluster mode");
    }
    match usize::try_from(db).ok().filter(|db| *db < context.shared.settings.databases) {
        Some(db) => {
            context.session.db = db;
            context.ok()
        }
        None => context.error("ERR DB index is out of range"),
    }
}

pub(super) fn quit(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.reply().ok();
    Flow::Close
}

pub(super) fn reset(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.session.reset(context.shared.client_auth.anonymous_login());
    context.reply().simple("RESET");
    Flow::Done
}

pub(super) fn readonly(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.session.reads_from_replicas = true;
    context.ok()
}

pub(super) fn readwrite(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.session.reads_from_replicas = false;
    context.ok()
}

/// Handles `ASKING`, a no-op because slots never migrate and so there are no `ASK` redirects.
pub(super) fn asking(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.ok()
}

pub(super) fn time(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let now = clock::unix_time();
    let mut reply = context.reply();
    reply.array(2);
    reply.bulk(now.as_secs().to_string().as_bytes());
    reply.bulk(now.subsec_micros().to_string().as_bytes());
    Flow::Done
}

/// Handles `WAIT`, which returns immediately because there are no writes to replicate.
pub(super) fn wait(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    if request.get(1).and_then(parse_integer).is_none() {
        return context.not_an_integer();
    }
    match request.get(2).and_then(parse_integer) {
        Some(0..) => context.integer(0),
        Some(_) => context.error("ERR timeout is negative"),
        None => context.error("ERR timeout is not an integer or out of range"),
    }
}

pub(super) fn lastsave(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let started = clock::since_epoch(context.shared.started_at);
    context.integer(i64::try_from(started.as_secs()).unwrap_or(i64::MAX))
}
