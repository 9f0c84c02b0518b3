//! `CLIENT` subcommands, except those for tracking.

use std::collections::BTreeSet;

use resp::{Request, parse_integer};

use super::{Flow, Lane, c_string, executor::Context};

/// Maximum length in bytes of a connection name or client library name. Redis has no such limit, but the names use
/// memory for every connection.
const MAX_NAME_BYTES: usize = 1024;

pub(super) fn id(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let id = context.session.client.id;
    context.reply().unsigned(id);
    Flow::Done
}

pub(super) fn getname(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let name = context.session.client.info().name.clone();
    match name.is_empty() {
        true => context.reply().null(),
        false => context.reply().bulk(&name),
    }
    Flow::Done
}

pub(super) fn setname(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let name = request.get(2).unwrap_or_default();
    if let Err(text) = validate_name("Client names", name) {
        return context.error(text);
    }
    context.session.client.info().name = name.to_vec();
    context.ok()
}

pub(super) fn setinfo(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let (attribute, value) = (request.get(2).unwrap_or_default(), request.get(3).unwrap_or_default());
    let (is_name, is_version) =
        (attribute.eq_ignore_ascii_case(b"lib-name"), attribute.eq_ignore_ascii_case(b"lib-ver"));
    if !is_name && !is_version {
        return context.error([b"ERR Unrecognized option '", attribute, b"'"].concat());
    }
    if let Err(text) = validate_name(if is_name { "lib-name" } else { "lib-ver" }, value) {
        return context.error(text);
    }
    let mut info = context.session.client.info();
    match is_name {
        true => info.library = value.to_vec(),
        false => info.library_version = value.to_vec(),
    }
    drop(info);
    context.ok()
}

/// Validates a name that a client sets. Rejects characters that would end a field or line in the output of
/// `CLIENT LIST`.
pub(super) fn validate_name(label: &str, word: &[u8]) -> Result<(), String> {
    if !word.iter().all(|byte| (b'!'..=b'~').contains(byte)) {
        return Err(format!("ERR {label} cannot contain spaces, newlines or special characters."));
    }
    if word.len() > MAX_NAME_BYTES {
        return Err(format!("ERR {label} cannot be longer than {MAX_NAME_BYTES} bytes."));
    }
    Ok(())
}

pub(super) fn info(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let mut line = context.session.client.line();
    line.push(b'\n');
    context.reply().text(&String::from_utf8_lossy(&line));
    Flow::Done
}

pub(super) fn list(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let option = request.get(2).unwrap_or_default();
    let ids: Option<BTreeSet<u64>> = match request.len() {
        2 => None,
        4 if option.eq_ignore_ascii_case(b"TYPE") => {
            let kind = request.get(3).unwrap_or_default();
            let known = ["normal", "master", "replica", "slave", "pubsub"];
            if !known.iter().any(|known| kind.eq_ignore_ascii_case(known.as_bytes())) {
                return context.error([b"ERR Unknown client type '", kind, b"'"].concat());
            }
            (!kind.eq_ignore_ascii_case(b"normal")).then(BTreeSet::new)
        }
        4.. if option.eq_ignore_ascii_case(b"ID") => {
            let ids = request.from(3).iter().map(|id| parse_integer(id).and_then(|id| u64::try_from(id).ok()));
            let Some(ids) = ids.collect() else { return context.error("ERR Invalid client ID") };
            Some(ids)
        }
        _ => return context.syntax_error(),
    };
    // Formatting thousands of connections takes milliseconds, which is too long for an event loop.
    if let Some(flow) = context.require_lane(Lane::ReadPool) {
        return flow;
    }
    let mut lines = Vec::new();
    for client in context.shared.clients.all() {
        if ids.as_ref().is_none_or(|ids| ids.contains(&client.id)) {
            lines.extend_from_slice(&client.line());
            lines.push(b'\n');
        }
    }
    context.reply().text(&String::from_utf8_lossy(&lines));
    Flow::Done
}

/// Parses `ON` or `OFF`.
fn parse_on_off(word: Option<&[u8]>) -> Option<bool> {
    let word = word?;
    let on = word.eq_ignore_ascii_case(b"on");
    (on || word.eq_ignore_ascii_case(b"off")).then_some(on)
}

pub(super) fn no_evict(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(on) = parse_on_off(request.get(2)) else { return context.syntax_error() };
    context.session.no_evict = on;
    context.ok()
}

pub(super) fn no_touch(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(on) = parse_on_off(request.get(2)) else { return context.syntax_error() };
    context.session.no_touch = on;
    context.ok()
}

pub(super) fn reply(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let (word, session) = (request.get(2).unwrap_or_default(), &mut *context.session);
    if word.eq_ignore_ascii_case(b"on") {
        (session.replies_off, session.skip_reply) = (false, false);
        return context.ok();
    }
    if word.eq_ignore_ascii_case(b"off") {
        session.replies_off = true;
        return Flow::Done;
    }
    if word.eq_ignore_ascii_case(b"skip") {
        session.skip_next_reply = !session.replies_off;
        return Flow::Done;
    }
    context.syntax_error()
}

/// Handles `CLIENT UNPAUSE`, a no-op because clients are never paused.
pub(super) fn unpause(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.ok()
}

/// Handles `CLIENT UNBLOCK`, a no-op because clients are never blocked.
pub(super) fn unblock(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    if request.len() > 4 {
        let name = c_string(request.get(1).unwrap_or_default(), 128);
        let text = [b"ERR unknown subcommand or wrong number of arguments for '", name, b"'. Try CLIENT HELP."];
        return context.error(text.concat());
    }
    let is_reason = |word: &[u8]| word.eq_ignore_ascii_case(b"timeout") || word.eq_ignore_ascii_case(b"error");
    if !request.get(3).is_none_or(is_reason) {
        return context.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
    }
    match request.get(2).and_then(parse_integer) {
        Some(_) => context.integer(0),
        None => context.not_an_integer(),
    }
}
