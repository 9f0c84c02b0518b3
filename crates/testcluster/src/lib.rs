//! Real Kubernetes clusters for tests and benchmarks, controlled with kubectl and helm.
//!
//! ```text
//! Checkout ──► locates scripts and binaries, and reports missing prerequisites
//!   ├──► ApiServer   etcd and kube-apiserver on loopback: schemas, admission, RBAC       e2e/cluster/api-server.sh
//!   ├──► S3Server    versitygw on loopback; an S3Proxy in front of it adds delays and faults
//!   └──► Cluster     nodes with kubelets, or the one that KUBECONFIG names               e2e/cluster/cluster.sh
//!          ├──► Kubectl, helm    calls with timeouts
//!          ├──► Installation     Dragnet's charts and image, and an S3 server; manifests are in `fixtures`
//!          └──► diagnostics      a namespace's logs, Events and descriptions, for diagnosing failures
//! ```
//!
//! The crate avoids a Kubernetes client library so that a reader can repeat any test step by hand. To make polling
//! cheap, reads go through a `kubectl proxy` socket if the cluster has one.

mod api_server;
mod checkout;
mod cluster;
mod command;
mod diagnostics;
mod documented;
pub mod fixtures;
mod installation;
mod kubectl;
mod proxy_client;
mod s3_proxy;
mod s3_server;
mod time_limit;
mod versioned_bucket;
mod wait;

pub use api_server::ApiServer;
pub use checkout::Checkout;
pub use cluster::{Cluster, Image, IpFamily};
pub use command::{copy_program, output, run};
pub use documented::{DocumentedCommand, commands, documented_commands};
pub use installation::{Installation, SYSTEM_NAMESPACE, has_condition, is_ready};
pub use kubectl::Kubectl;
pub use s3_proxy::{Delays, Fault, Request, RequestKind, S3Proxy, Traffic};
pub use s3_server::S3Server;
pub use testkit::{must_not_skip, skip};
pub use time_limit::TimeLimit;
pub use versioned_bucket::{ObjectVersion, VersionedBucket};
pub use wait::{Deadline, eventually};
