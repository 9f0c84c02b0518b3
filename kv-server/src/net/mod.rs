//! Networking: one acceptor, N identical event loops, and the read pool.
//!
//! ```text
//! acceptor ──round robin──► loop 0..N: read ─► run all requests in it ─► one write
//!                              │  ▲
//!             needs the disk   ▼  │ connection comes back with its replies
//!                           read pool
//! ```
//!
//! The acceptor distributes connections round robin. `SO_REUSEPORT` would distribute them by hash, which is uneven: 50
//! connections can split 32 to 18 across 2 loops. A connection stays with its loop. The loop does not read from a
//! connection whose requests are in the read pool. This keeps the connection's replies in order without delaying other
//! connections.

mod acceptor;
mod buffers;
mod connection;
mod event_loop;
mod mailbox;
mod pool;
mod tls;

pub use acceptor::{Acceptor, AcceptorHandle};
pub use event_loop::EventLoop;
pub use mailbox::{Mailbox, Message};
pub use pool::Pool;
