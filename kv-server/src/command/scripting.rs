//! Handles commands that query Redis modules, functions and scripts. This server has none of these.

use resp::Request;

use super::{Flow, c_string, executor::Context};

pub(super) fn modules(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.reply().array(0);
    Flow::Done
}

pub(super) fn functions(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let (mut with_code, mut with_name) = (false, false);
    let mut options = request.from(2).iter();
    while let Some(option) = options.next() {
        if !with_code && option.eq_ignore_ascii_case(b"withcode") {
            with_code = true;
        } else if !with_name && option.eq_ignore_ascii_case(b"libraryname") {
            if options.next().is_none() {
                return context.error("ERR library name argument was not given");
            }
            with_name = true;
        } else {
            return context.error([b"ERR Unknown argument ", c_string(option, option.len())].concat());
        }
    }
    context.reply().array(0);
    Flow::Done
}

/// Handles `SCRIPT EXISTS` by reporting every script as missing.
pub(super) fn scripts_exist(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let scripts = request.from(2).len();
    let mut reply = context.reply();
    reply.array(scripts);
    (0..scripts).for_each(|_| reply.integer(0));
    Flow::Done
}
