//! Integration tests for datasets on a real disk and a real S3 server.

#![expect(clippy::unwrap_used, reason = "helpers of tests fail like tests")]

mod building;
mod corruption;
mod disk;
mod distributed;
mod feeds;
mod fetching;
mod fixture;
mod invalid_manifests;
mod lifecycle;
mod pruning;
mod s3;
mod sources;
mod types;
