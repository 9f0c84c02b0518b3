//! End-to-end tests on a real Kubernetes cluster. The tests are in `tests/it`, and the scripts in `cluster/` create the
//! cluster.
//!
//! ```text
//! tests/it/main ──► runner ──► scenarios: the tests, each in its own namespace
//!                     ├──► setup: helm install, images, an S3 server
//!                     └──► testcluster ──► cluster/cluster.sh ──► etcd, API server, three nodes
//! ```
