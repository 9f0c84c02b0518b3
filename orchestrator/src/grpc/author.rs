//! Names the author of a corpus, ruleset, feed or destination, so that the operator can recognize its own.

use admission::Caller;
use auth::managed::OPERATOR;
use protocol::OPERATOR_METADATA;
use tonic::{Request, Status};

/// Returns whether the operator sent a request without authenticating, as it does in an open cluster.
pub(super) fn is_anonymous_operator<T>(request: &Request<T>) -> Result<bool, Status> {
    let caller = admission::caller(request.extensions())?;
    Ok(caller == Caller::Anonymous && request.metadata().contains_key(OPERATOR_METADATA))
}

/// Returns the user name to record as the author of a request's change.
pub(super) fn name<T>(request: &Request<T>) -> Result<String, Status> {
    if is_anonymous_operator(request)? {
        return Ok(OPERATOR.to_owned());
    }
    Ok(admission::caller(request.extensions())?.user_name())
}
