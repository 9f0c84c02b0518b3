//! `CLIENT TRACKING`, for client-side caching. Dataset versions are immutable, so keys are never invalidated
//! individually. Instead, a switch to another version invalidates all keys.

use resp::{Request, parse_integer};

use super::{Flow, Tracking, c_string, executor::Context};

/// Maximum number of tracking prefixes per connection. Prefixes do not affect invalidation, and are stored only to
/// report them back to the client.
const MAX_PREFIXES: usize = 64;
/// Maximum total size in bytes of a connection's `CLIENT TRACKING` prefixes. Equal to the maximum key length.
const MAX_PREFIX_BYTES: usize = 64 << 10;

pub(super) fn tracking(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let mut requested = Tracking::default();
    let mut options = request.from(3).iter();
    while let Some(option) = options.next() {
        let is = |name: &[u8]| option.eq_ignore_ascii_case(name);
        if is(b"redirect") && options.len() >= 1 {
            // Redirection needs Pub/Sub, which this server does not support.
            match options.next().and_then(parse_integer) {
                Some(_) => return context.error("ERR The client ID you want redirect to does not exist"),
                None => return context.not_an_integer(),
            }
        } else if is(b"bcast") {
            requested.broadcast = true;
        } else if is(b"optin") {
            requested.opt_in = true;
        } else if is(b"optout") {
            requested.opt_out = true;
        } else if is(b"noloop") {
            requested.no_loop = true;
        } else if is(b"prefix") && options.len() >= 1 {
            requested.prefixes.extend(options.next().map(<[u8]>::to_vec));
        } else {
            return context.syntax_error();
        }
    }
    let word = request.get(2).unwrap_or_default();
    if word.eq_ignore_ascii_case(b"off") {
        context.session.tracking = None;
        return context.ok();
    }
    if !word.eq_ignore_ascii_case(b"on") {
        return context.syntax_error();
    }
    let current = context.session.tracking.as_ref();
    if let Some(text) = conflicting_options(&requested, current) {
        return context.error(text);
    }
    if let Some(text) = overlap(&requested.prefixes, current) {
        return context.error(text);
    }
    if requested.broadcast && requested.prefixes.is_empty() {
        requested.prefixes.push(Vec::new());
    }
    if let Some(current) = context.session.tracking.take() {
        requested.caching = current.caching;
        if requested.broadcast {
            requested.prefixes.extend(current.prefixes); // prefixes accumulate across calls
        }
    }
    requested.prefixes.sort_unstable();
    requested.prefixes.dedup();
    context.session.tracking = Some(requested);
    context.ok()
}

/// Returns an error reply if two of the connection's tracking prefixes overlap, meaning that one starts with the other.
fn overlap(requested: &[Vec<u8>], current: Option<&Tracking>) -> Option<Vec<u8>> {
    let existing = current.map_or(&[][..], |current| &current.prefixes);
    requested.iter().enumerate().find_map(|(index, prefix)| {
        let existing = existing.iter().map(|other| (other, "an existing"));
        let mut others = existing.chain(requested[index + 1..].iter().map(|other| (other, "another provided")));
        let (other, which) = others.find(|(other, _)| other.starts_with(prefix) || prefix.starts_with(other))?;
        let [prefix, other] = [prefix, other].map(|prefix| c_string(prefix, prefix.len()));
        let which = which.as_bytes();
        Some(
            [
                b"ERR Prefix '",
                prefix,
                b"' overlaps with ",
                which,
                b" prefix '",
                other,
                b"'. Prefixes for a single client must not overlap.",
            ]
            .concat(),
        )
    })
}

fn conflicting_options(requested: &Tracking, current: Option<&Tracking>) -> Option<&'static str> {
    if !requested.broadcast && !requested.prefixes.is_empty() {
        return Some("ERR PREFIX option requires BCAST mode to be enabled");
    }
    let prefixes = || requested.prefixes.iter().chain(current.into_iter().flat_map(|current| &current.prefixes));
    if prefixes().count() > MAX_PREFIXES || prefixes().map(Vec::len).sum::<usize>() > MAX_PREFIX_BYTES {
        return Some("ERR too many prefixes");
    }
    if current.is_some_and(|current| current.broadcast != requested.broadcast) {
        return Some(
            "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
        );
    }
    if requested.broadcast && (requested.opt_in || requested.opt_out) {
        return Some("ERR OPTIN and OPTOUT are not compatible with BCAST");
    }
    if requested.opt_in && requested.opt_out {
        return Some("ERR You can't specify both OPTIN mode and OPTOUT mode");
    }
    let other_mode =
        |current: &&Tracking| (requested.opt_in && current.opt_out) || (requested.opt_out && current.opt_in);
    if current.filter(other_mode).is_some() {
        return Some(
            "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, and then re-enabling it with a different mode.",
        );
    }
    None
}

pub(super) fn caching(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let Some(tracking) = &mut context.session.tracking else {
        return context.error(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let word = request.get(2).unwrap_or_default();
    let yes = word.eq_ignore_ascii_case(b"yes");
    if !yes && !word.eq_ignore_ascii_case(b"no") {
        return context.syntax_error();
    }
    match (yes, tracking.opt_in, tracking.opt_out) {
        (true, true, _) | (false, _, true) => {
            tracking.caching = true;
            context.ok()
        }
        (true, ..) => context.error("ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."),
        (false, ..) => context.error("ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."),
    }
}

pub(super) fn getredir(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let redirect = if context.session.tracking.is_some() { 0 } else { -1 };
    context.integer(redirect)
}

pub(super) fn trackinginfo(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let tracking = context.session.tracking.clone();
    let mut flags = Vec::new();
    match &tracking {
        None => flags.push("off"),
        Some(tracking) => {
            flags.push("on");
            flags.extend(tracking.broadcast.then_some("bcast"));
            flags.extend(tracking.opt_in.then_some("optin"));
            flags.extend((tracking.opt_in && tracking.caching).then_some("caching-yes"));
            flags.extend(tracking.opt_out.then_some("optout"));
            flags.extend((tracking.opt_out && tracking.caching).then_some("caching-no"));
            flags.extend(tracking.no_loop.then_some("noloop"));
        }
    }
    let mut reply = context.reply();
    reply.map(3);
    reply.bulk(b"flags");
    reply.set(flags.len());
    for flag in flags {
        reply.bulk(flag.as_bytes());
    }
    reply.bulk(b"redirect");
    reply.integer(if tracking.is_some() { 0 } else { -1 });
    reply.bulk(b"prefixes");
    let prefixes = tracking.map_or_else(Vec::new, |tracking| tracking.prefixes);
    reply.array(prefixes.len());
    for prefix in prefixes {
        reply.bulk(&prefix);
    }
    Flow::Done
}
