//! Tests with third-party servers, which the scripts in `e2e/servers` start.

mod on_request;
mod server;
mod storage;

use storage::ConditionalWrites::Enforced;

#[test]
#[ignore = "needs versitygw; run by `make e2e`"]
fn versitygw_works_as_corpus_and_cluster_storage() {
    storage::run_suite("versitygw", Enforced);
}

#[test]
#[ignore = "needs MinIO; run by `make e2e`"]
fn minio_works_as_corpus_and_cluster_storage() {
    storage::run_suite("minio", Enforced);
}
