//! Runs openraft's storage test suite against the log store and state machine.

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use orchestrator::raft::{TypeConfig, log_store::LogStore, machine::Machine, snapshot::SnapshotDir};
use tempfile::TempDir;

struct Builder;

impl StoreBuilder<TypeConfig, LogStore, Machine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, LogStore, Machine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let log = LogStore::open(&dir.path().join("log")).expect("an empty log opens");
        let snapshots = SnapshotDir::open(dir.path().join("snapshots")).expect("an empty directory opens");
        let machine = Machine::open(snapshots).expect("an empty machine opens");
        Ok((dir, log, machine))
    }
}

#[tokio::test]
async fn log_and_state_machine_pass_the_openraft_suite() {
    Suite::<TypeConfig, LogStore, Machine, Builder, TempDir>::test_all(Builder).await.unwrap();
}
