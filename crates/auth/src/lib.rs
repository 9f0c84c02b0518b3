//! Authentication and authorization of callers.
//!
//! ```text
//! local connection ──► socket: the peer's account ──► accounts: allow or deny
//! TLS connection ──► credentials ──► certificate: the peer's identity ──► calls: RBAC
//!                         ▲
//!                     authority: the CA that issues certificates
//! ```
//!
//! `tls` serves ports whose clients have no Dragnet identity: datasets and metrics.
//!
//! Cryptography is left to rustls, and handling calls to the servers.

pub mod accounts;
pub mod authority;
pub mod certificate;
pub mod credentials;
pub mod identity;
pub mod peer_uid;
pub mod rbac;
pub mod tls;
