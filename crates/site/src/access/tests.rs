//! Tests of copying facts between cells.

use std::{future::ready, ops::Range, sync::Mutex};

use types::Lock as _;

use super::*;
use crate::{clock::SystemClock, testing::name};

fn facts(times: Range<u64>) -> Vec<v1::AccessFact> {
    times.map(|at_ms| v1::AccessFact { kind: "token".to_owned(), at_ms, ..v1::AccessFact::default() }).collect()
}

fn report(digest: &str) -> CellReport {
    CellReport { site_id: "site".to_owned(), access_digest: digest.as_bytes().to_vec(), ..CellReport::default() }
}

/// Synchronizes cells, each given by its name, digest and facts. The cell `down` fails every call. Returns the requests
/// and the error, as text.
async fn run(cells: &[(&str, &str, Range<u64>)]) -> Vec<String> {
    let log = Mutex::new(Vec::new());
    let call = |cell: &Name, request: v1::SyncAccessRequest| -> Reply<'static, v1::SyncAccessResponse> {
        log.locked().push(match request.facts.first() {
            Some(first) => format!("send {cell} {} from {}", request.facts.len(), first.at_ms),
            None => format!("read {cell}"),
        });
        let (.., times) = cells.iter().find(|(it, ..)| *it == cell.as_str()).unwrap();
        let response = v1::SyncAccessResponse { facts: facts(times.clone()) };
        Box::pin(ready(if cell.as_str() == "down" { Err(Status::unavailable("stopped")) } else { Ok(response) }))
    };
    let reports: BTreeMap<_, _> = cells.iter().map(|(cell, digest, _)| (name(cell), report(digest))).collect();
    let outcome = synchronize(&SystemClock::new(), &call, reports.iter().collect()).await;
    let mut lines = log.locked().clone();
    lines.extend(outcome.err().map(|status| status.message().to_owned()));
    lines
}

#[tokio::test]
async fn equal_ledgers_and_cells_without_one_are_not_read() {
    assert_eq!(run(&[("a", "x", 0..2), ("b", "x", 0..2), ("c", "", 0..0)]).await, [""; 0]);
}

#[tokio::test]
async fn cell_that_was_down_gets_each_missing_fact_once_in_batches() {
    let requests = run(&[("a", "x", 0..1502), ("b", "x", 0..1502), ("c", "y", 0..2), ("old", "", 0..0)]).await;
    assert_eq!(requests, ["read a", "read b", "read c", "send c 1000 from 2", "send c 500 from 1002"]);
}

#[tokio::test]
async fn failing_cell_is_reported_and_does_not_stop_the_others() {
    let requests = run(&[("a", "x", 0..2), ("b", "y", 1..3), ("down", "z", 0..9)]).await;
    let error = "failed to read the access ledger of cell down: stopped";
    assert_eq!(requests, ["read a", "read b", "read down", "send a 1 from 2", "send b 1 from 0", error]);
}

#[test]
fn revocations_lag_after_a_failure_and_during_an_import() {
    let mut survey = Survey::default();
    survey.cells.insert(name("a"), report("x"));
    assert_eq!(lag(&survey, &Ok(())), None);
    assert_eq!(lag(&survey, &Err(Status::unavailable("stopped"))).unwrap(), "stopped");
    survey.cells.insert(name("b"), CellReport { is_importing_access: true, ..report("x") });
    assert_eq!(lag(&survey, &Ok(())).unwrap(), "cell b is still reading its earlier revocations from storage");
}
