//! Checks at startup that this machine lets the worker sandbox its child processes.
//!
//! A worker that cannot do that would connect and look healthy, but scan nothing.

use scanner::compiler::{self, Input};

#[derive(Debug, thiserror::Error)]
#[error("cannot start a sandboxed process: {reason}; in a container, check its seccomp profile")]
pub(crate) struct Error {
    reason: String,
}

/// Starts a sandboxed process without work. Fails only if it reports that it cannot enter the sandbox, because other
/// failures, such as a lack of memory, may pass.
pub(crate) fn run() -> Result<(), Error> {
    match compiler::messages(&Input::new(Vec::new(), &[], None), false) {
        Err(compiler::Error::Refused { reason }) => Err(Error { reason }),
        Ok(_) | Err(_) => Ok(()),
    }
}
