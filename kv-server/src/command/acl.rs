//! `ACL WHOAMI` and `ACL USERS`. Users are defined in files, so commands cannot create or change them.

use resp::Request;

use super::{Flow, executor::Context};

pub(super) fn whoami(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let user = context.session.user().to_owned();
    context.reply().bulk(user.as_bytes());
    Flow::Done
}

pub(super) fn users(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let users = context.shared.client_auth.users();
    let mut reply = context.reply();
    reply.array(users.len());
    users.iter().for_each(|user| reply.bulk(user.as_bytes()));
    Flow::Done
}
