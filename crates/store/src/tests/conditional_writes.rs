//! Tests conditional writes and their probe against a bucket with quirks and faults.

use std::sync::MutexGuard;

use testbucket::s3::{Bucket as State, Fault, IfMatch, S3};
use url::Url;

use crate::{CasResult, Error, Store, keys::CONDITIONAL_WRITE_PROBE, store::open_remote};

struct Bucket {
    store: Store,
    server: S3,
}

impl Bucket {
    fn start(state: State) -> Self {
        let server = S3::start();
        *server.bucket() = state;
        let options = server.environment().into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        let inner = open_remote("s3://files", &Url::parse("s3://files").unwrap(), options, None).unwrap();
        Self { store: Store::from_inner(inner), server }
    }

    /// Starts a bucket that has passed the probe and has the object `file`. The next write has `fault`.
    async fn with_fault(fault: Fault) -> Self {
        let bucket = Self::start(State::default());
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        bucket.state().faults.push_back(fault);
        bucket
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.server.bucket()
    }

    fn writes_of(&self, key: &str) -> usize {
        self.state().writes_of(key)
    }

    async fn update(&self) -> Result<CasResult, Error> {
        let (_, version) = self.store.get_versioned("file").await?.unwrap();
        self.store.compare_and_swap("file", Some(&version), "second".into()).await
    }
}

#[tokio::test]
async fn rejects_server_without_conditional_writes_before_writing() {
    for (if_match, ignores_if_none_match, verb) in [
        (IfMatch::Ignored, true, "ignores"),
        (IfMatch::Ignored, false, "ignores"),
        (IfMatch::Quoted, true, "ignores"),
        (IfMatch::IgnoredIfUnquoted, false, "ignores"),
        (IfMatch::Rejected, false, "rejects"),
    ] {
        let bucket = Bucket::start(State { if_match, ignores_if_none_match, ..State::default() });
        let store = bucket.store.clone().requiring_conditional_writes();
        for written in [store.put("file", "x".into()).await, bucket.store.put_new("file", "x".into()).await.map(drop)] {
            let error = written.unwrap_err();
            let message = error.to_string();
            assert!(message.starts_with("s3://files at http://127.0.0.1:") && !error.is_retryable(), "{message}");
            assert!(message.contains(&format!("{verb} conditional writes")), "{if_match:?}: {message}");
        }
        assert_eq!(bucket.writes_of("file"), 0);
    }
}

#[tokio::test]
async fn probes_only_once_and_only_if_required() {
    let bucket = Bucket::start(State::default());
    bucket.store.put("file", "content".into()).await.unwrap();
    assert_eq!(bucket.state().requests, 1);
    bucket.store.clone().requiring_conditional_writes().put("file", "content".into()).await.unwrap();
    assert_eq!(bucket.state().requests, 7);
    assert!(!bucket.store.put_new("file", "content".into()).await.unwrap());
    assert_eq!(bucket.state().requests, 8);
}

#[tokio::test]
async fn swaps_with_the_etag_form_that_the_server_accepts() {
    for if_match in [IfMatch::Quoted, IfMatch::Unquoted] {
        let bucket = Bucket::start(State { if_match, ..State::default() });
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{if_match:?}");
        bucket.state().faults.push_back(Fault::Replace("other"));
        assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict, "{if_match:?}");
    }
}

#[tokio::test]
async fn probe_adopts_the_etag_form_of_a_concurrent_probe() {
    for if_match in [IfMatch::Quoted, IfMatch::Unquoted] {
        let other = Bucket::start(State { if_match, ..State::default() });
        other.store.ensure_conditional_writes().await.unwrap();
        let content = String::from_utf8(other.state().objects[CONDITIONAL_WRITE_PROBE].clone()).unwrap().leak();
        let faults = [Fault::None, Fault::None, Fault::Replace(content)].into();
        let bucket = Bucket::start(State { if_match, faults, ..State::default() });
        assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{if_match:?}");
    }
}

#[tokio::test]
async fn connection_is_not_reused_after_a_rejected_write() {
    let bucket = Bucket::with_fault(Fault::Replace("other")).await;
    assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict);
    assert!(!bucket.store.put_new("file", "third".into()).await.unwrap());
    bucket.store.put("file", "fourth".into()).await.unwrap();
    assert_eq!(bucket.state().requests_after_rejection, 0);
}

#[tokio::test]
async fn probe_survives_reset_connections() {
    let faults = [Fault::WriteAndReset, Fault::Reset, Fault::None, Fault::WriteAndReset].into();
    let bucket = Bucket::start(State { faults, ..State::default() });
    assert!(bucket.store.put_new("file", "first".into()).await.unwrap());
    assert_eq!(bucket.update().await.unwrap(), CasResult::Done);
}

#[tokio::test]
async fn write_with_a_fault_is_applied_once_and_is_no_conflict() {
    let concurrent = Fault::Refuse(409, "ConditionalRequestConflict");
    for fault in [Fault::Reset, Fault::WriteAndReset, Fault::WriteAndClose, Fault::WriteAndFail, concurrent] {
        let bucket = Bucket::with_fault(fault).await;
        assert_eq!(bucket.update().await.unwrap(), CasResult::Done, "{fault:?}");
        bucket.state().faults.push_back(fault);
        assert!(bucket.store.put_new("new", "content".into()).await.unwrap(), "{fault:?}");
        assert_eq!((bucket.writes_of("file"), bucket.writes_of("new")), (2, 1), "{fault:?}");
    }
}

#[tokio::test]
async fn swap_with_an_unknown_outcome_is_an_error() {
    let bucket = Bucket::with_fault(Fault::WriteAndFailAndReplace).await;
    let summary = bucket.update().await.unwrap_err().summary();
    assert!(summary.contains("may have been applied"), "{summary}");
    assert_eq!(bucket.store.get("file").await.unwrap(), "other");
}

#[tokio::test]
async fn throttled_swap_that_loses_is_a_conflict() {
    let bucket = Bucket::with_fault(Fault::Refuse(503, "SlowDown")).await;
    bucket.state().faults.push_back(Fault::Replace("other"));
    assert_eq!(bucket.update().await.unwrap(), CasResult::Conflict);
}

#[tokio::test]
async fn lost_request_does_not_claim_an_existing_object() {
    let bucket = Bucket::with_fault(Fault::Reset).await;
    assert!(!bucket.store.put_new("file", "second".into()).await.unwrap());
}

#[tokio::test]
async fn missing_bucket_is_no_conflict() {
    let bucket = Bucket::with_fault(Fault::Refuse(404, "NoSuchBucket")).await;
    let summary = bucket.update().await.unwrap_err().summary();
    assert!(summary.contains("NoSuchBucket"), "{summary}");
}
