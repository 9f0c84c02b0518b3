//! Tests rule feeds against a real git server and web server, over HTTPS on loopback.

mod fetch;
mod server;
mod updates;
