//! Divides what a job read from a corpus's bucket among the job's rulesets, so that their receipts add up to it.

use download::Usage;
use protocol::v1::{self, ruleset_result::Verdict};

use crate::origin::Origin;

/// Adds the reads through `source`, and those of the job's `earlier` attempts, to `results`. Does nothing for a directory.
pub(super) fn charge(source: &Origin, earlier: &Usage, results: &mut [v1::RulesetResult]) {
    if let Some(usage) = source.usage() {
        divide(earlier.requests() + usage.requests(), earlier.bytes() + usage.bytes(), results);
    }
}

/// Gives equal shares to the completed rulesets that scanned or reused anything, or to all of them if none did.
///
/// The first also gets the remainder. The other results thus stay equal, and the log stores them only once.
fn divide(requests: u64, bytes: u64, results: &mut [v1::RulesetResult]) {
    let completed = results.iter_mut().filter_map(|result| match &mut result.verdict {
        Some(Verdict::Done(done)) => Some(done),
        Some(Verdict::Failed(_) | Verdict::Hindered(_)) | None => None,
    });
    let mut payers: Vec<_> = completed.collect();
    // A first scan downloads the copies that it reuses a result for.
    let needed_files = |done: &&mut v1::ScanDone| done.scanned_bytes > 0 || done.reused_files > 0;
    if payers.iter().any(needed_files) {
        payers.retain(needed_files);
    }
    let count = payers.len() as u64;
    for (position, done) in payers.into_iter().enumerate() {
        let share = |total: u64| total / count + if position == 0 { total % count } else { 0 };
        (done.bucket_requests, done.bucket_bytes) = (share(requests), share(bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn done(scanned_bytes: u64, bucket_requests: u64, bucket_bytes: u64) -> v1::RulesetResult {
        let done = v1::ScanDone { scanned_bytes, bucket_requests, bucket_bytes, ..Default::default() };
        v1::RulesetResult { verdict: Some(Verdict::Done(done)), ..Default::default() }
    }

    #[test]
    fn rulesets_that_scanned_share_the_reads_equally() {
        let failed = v1::RulesetResult { verdict: Some(Verdict::Failed("no".to_owned())), ..Default::default() };
        let mut results = [failed.clone(), done(0, 0, 0), done(9, 0, 0), done(5, 0, 0), done(9, 0, 0)];
        divide(11, 100, &mut results);
        assert_eq!(results, [failed, done(0, 0, 0), done(9, 5, 34), done(5, 3, 33), done(9, 3, 33)]);
    }

    #[test]
    fn ruleset_that_only_reused_results_pays_for_its_downloads() {
        let reused = |bucket_requests| {
            let done = v1::ScanDone { reused_files: 4, bucket_requests, ..Default::default() };
            v1::RulesetResult { verdict: Some(Verdict::Done(done)), ..Default::default() }
        };
        let mut results = [done(0, 0, 0), reused(0)];
        divide(4, 0, &mut results);
        assert_eq!(results, [done(0, 0, 0), reused(4)]);
    }

    #[test]
    fn requests_count_even_if_no_file_was_readable() {
        let mut results = [done(0, 0, 0), done(0, 0, 0)];
        divide(4, 0, &mut results);
        assert_eq!(results, [done(0, 2, 0), done(0, 2, 0)]);
    }
}
