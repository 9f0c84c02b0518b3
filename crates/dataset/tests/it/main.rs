//! Integration tests for datasets on a real disk and a real S3 server.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure, as tests do")]

mod building;
mod corruption;
mod disk;
mod distributed;
mod feeds;
mod fetching;
mod fixture;
mod invalid_manifests;
mod key_loss;
mod lifecycle;
mod partitioned;
mod pruning;
mod rocksdb;
mod s3;
mod sources;
mod types;
mod unchanged;
