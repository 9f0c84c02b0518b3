//! Runs one page's worth of a search on all free workers.
//!
//! Only the order that starts at the cursor must succeed. The others search ahead, and their files are searched again
//! later if they fail.

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use protocol::v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part};
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use types::Tenant;

use super::reports::{MAX_PAGE_MATCHES, Position, Reports, end_of, start_of};
use crate::leader::{
    on_demand::{Assignment, Dispatcher, ResultReceiver},
    orders,
};

/// Time budget for one page of a search. Once it is spent, workers do not begin scanning any more files. This lets
/// other on-demand requests run between pages.
pub(super) const PAGE_TIME: Duration = Duration::from_secs(2);
/// Time after the budget for which a page waits for the workers that search ahead.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Timeout for a worker to search one page. This timeout plus the wait for a free worker must stay below the router's
/// timeout of 120 s.
pub(super) const WORKER_TIMEOUT: Duration = Duration::from_secs(100);

/// Adds reports on `segments` to `reports`, including one that starts at the first file. `template` has the fields that
/// all orders share.
pub(super) async fn search(
    dispatcher: &Dispatcher,
    tenant: &Tenant,
    template: &v1::SearchOrder,
    segments: &[v1::SearchSegment],
    reports: &mut Reports,
) -> Result<(), Status> {
    let Some(cursor) = segments.first().map(start_of).filter(|cursor| !reports.contains(*cursor)) else {
        return Ok(());
    };
    let kind = if template.corpus.as_ref().is_some_and(orders::needs_large_files) {
        OrderKind::LargeFiles
    } else {
        template.pattern.as_ref().map_or(OrderKind::Search, v1::SearchPattern::order_kind)
    };
    let mut first = Some(orders::assign(dispatcher, tenant, kind).await?);
    let deadline = Instant::now() + PAGE_TIME;
    let mut parts = reports.pending_parts(segments, dispatcher.worker_count(tenant) as usize).into_iter();
    let (mut running, mut matches, mut has_failed) = (FuturesUnordered::new(), 0, false);
    loop {
        let may_continue = !has_failed && matches < MAX_PAGE_MATCHES && !reports.is_full() && Instant::now() < deadline;
        let idle = || may_continue.then(|| dispatcher.assign_idle(tenant, kind)).flatten();
        while parts.len() > 0
            && let Some(assigned) = first.take().or_else(idle)
            && let Some(segments) = parts.next()
        {
            let time_limit = deadline.saturating_duration_since(Instant::now());
            let time_limit_ms = u64::try_from(time_limit.as_millis()).unwrap_or(u64::MAX);
            running.push(run(assigned, v1::SearchOrder { segments, time_limit_ms, ..template.clone() }));
        }
        let finished = if reports.contains(cursor) {
            timeout_at(deadline + GRACE_PERIOD, running.next()).await.unwrap_or(None)
        } else {
            running.next().await
        };
        let Some((start, result)) = finished else { return Ok(()) };
        match result {
            Err(status) if start == cursor => return Err(status),
            // An error may be specific to the worker, such as a volume that it lacks.
            Ok(report) if start == cursor || report.page.as_ref().is_none_or(|page| page.errors.is_empty()) => {
                matches += report.page.as_ref().map_or(0, |page| page.matches.len());
                reports.insert(start, report);
            }
            Ok(_) | Err(_) => has_failed = true,
        }
    }
}

/// Runs one order, and returns its result with the position at which it starts.
async fn run(
    (assignment, result): (Assignment<'_>, ResultReceiver),
    order: v1::SearchOrder,
) -> (Position, Result<v1::SearchReport, Status>) {
    let (worker, start) = (&assignment.worker, order.segments.first().map(start_of).unwrap_or_default());
    if assignment.send(Part::Search(order)).await.is_err() {
        return (start, Err(orders::disconnected(worker)));
    }
    let report = match orders::wait(worker, result, WORKER_TIMEOUT).await {
        Ok(Report::Searched(report)) if end_of(&report) > start => Ok(report),
        Ok(_) => Err(orders::unexpected_result(worker)),
        Err(status) => Err(status),
    };
    (start, report)
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;
    use crate::grpc::search::reports::tests::{report, segments};

    /// Searches 3 segments on 3 workers, which answer only once all of them have an order, and in reverse order. The
    /// worker that gets the segment `failing` reports a failure. Returns the paths of the page's matches.
    async fn page(failing: Option<u32>) -> Result<Vec<u8>, Status> {
        let (dispatcher, tenant, template) = (Dispatcher::default(), Tenant::default(), v1::SearchOrder::default());
        let mut workers = ["a", "b", "c"].map(|name| {
            let (orders, inbox) = mpsc::channel(8);
            let kinds = vec![OrderKind::Search.into()];
            let ready = v1::ScanReady { worker: name.to_owned(), opens_archives: true, kinds, archive_formats: 0 };
            (dispatcher.register(ready, None, orders), inbox)
        });
        let answer = async {
            let mut received = Vec::new();
            for (worker, inbox) in &mut workers {
                let v1::ScanOrder { order, part } = inbox.recv().await.unwrap();
                let Some(Part::Search(search)) = part else { panic!("not a search") };
                received.push((start_of(&search.segments[0]).0, order, &*worker));
            }
            received.sort_by_key(|(ordinal, ..)| std::cmp::Reverse(*ordinal));
            for (ordinal, order, worker) in received {
                let result = if failing == Some(ordinal) {
                    Report::Hindered("no scanner".to_owned())
                } else {
                    Report::Searched(report((ordinal + 1, 0), ordinal.try_into().unwrap(), 1))
                };
                worker.complete(v1::ScanDoneReport { order, result: Some(result) });
            }
        };
        let (all, mut reports) = (segments(&[(0, 0), (1, 0), (2, 0)]), Reports::default());
        let (searched, ()) = tokio::join!(search(&dispatcher, &tenant, &template, &all, &mut reports), answer);
        searched?;
        Ok(reports.take_page(&all).unwrap().page.unwrap().matches.iter().map(|found| found.path[0]).collect())
    }

    #[tokio::test]
    async fn all_workers_search_at_once_and_matches_stay_in_order() {
        assert_eq!(page(None).await.unwrap(), [0, 1, 2]);
    }

    #[tokio::test]
    async fn only_a_failure_at_the_cursor_fails_the_page() {
        assert_eq!(page(Some(1)).await.unwrap(), [0]);
        assert!(page(Some(0)).await.unwrap_err().message().contains("no scanner"));
    }
}
