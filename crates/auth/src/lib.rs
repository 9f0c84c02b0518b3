//! Authentication and authorization of callers.
//!
//! ```text
//! local connection ──► peer_uid: the peer's account ──► accounts: allow or deny
//! TLS connection ──► credentials ──► certificate: the peer's identity ──► rbac: allow or deny
//!                         ▲
//!                     authority: the CA that issues certificates
//! ```
//!
//! `tls` configures TLS for clients without a Dragnet identity, such as Redis clients, Prometheus and browsers.
//! `expiry` tracks the certificates in use, and `validity` decides when one is expiring.
//!
//! Cryptography is left to rustls, and request handling to the servers.

pub mod accounts;
pub mod authority;
pub mod certificate;
pub mod credentials;
pub mod expiry;
pub mod identity;
pub mod managed;
pub mod peer_uid;
pub mod rbac;
pub mod tls;
pub mod user_name;
pub mod validity;
