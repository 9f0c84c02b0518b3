//! The BatchDataset controller, which builds versions and rolls them out to servers.
//!
//! ```text
//! source ──build──► Jobs build the shards and publish a version ──► announced in object storage
//!                                                                      │ servers poll it
//! server status ──► observed ──rollout──► version for each server ──► ConfigMap and admin HTTP API
//! ready pods ──topology──► hash slot assignment ──► ConfigMap and admin HTTP API
//! ```
//!
//! The operator is the only writer of the servers' desired version. Servers only report the announcement.
//!
//! `build`, `rollout`, `topology` and `volume_resize` are pure planning functions. `objects` builds the Kubernetes
//! objects.

pub(crate) mod access;
mod admin;
mod build;
mod controller;
mod idle_servers;
mod names;
mod objects;
mod observe;
mod observed;
mod push;
mod rollout;
mod scale;
mod status;
mod storage_from;
mod topology;
mod volume_resize;

pub(crate) use controller::run;
