//! Tests rule feeds against a real git server and web server, over HTTPS on loopback.

mod broken_rules;
mod fetch;
mod public;
pub(crate) mod server;
mod updates;
