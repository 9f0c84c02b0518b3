//! The Kubernetes operator, which reconciles Dragnet's custom resources.
//!
//! ```text
//! kubectl apply ─► API server ─watch─► controller: fetch → plan (pure) → execute ─► StatefulSets, Deployments, …
//!                      ▲                             │                           └► orchestrators, kv-servers
//!                      └────── status, Events ◄──────┘
//! ```
//!
//! Plans are pure functions without a client or a clock. Executing a plan makes no decisions and is safe to repeat. The
//! operator never reads scanned files, findings or dataset contents.

// Proving that the controllers' nested futures are `Send` exceeds the default limit.
#![recursion_limit = "256"]

pub mod config;
pub mod controllers;
pub mod fail_point;
pub mod http;
pub mod metrics;
pub mod pki;
pub mod probe;
pub mod runtime;
pub mod server;
pub mod webhook;

mod crd_check;
mod tenant_watch;
#[cfg(test)]
mod testing;
