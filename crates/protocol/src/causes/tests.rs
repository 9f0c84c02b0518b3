//! Tests which problems are consequences, and which stay independent.

use super::*;
use crate::v1::DatasetNote;

const NOW_MS: u64 = 10_000_000;
const MINUTE_MS: u64 = 60_000;
const HEALTHY: StorageProbe = StorageProbe { is_failing: false, last_success_ms: NOW_MS };
/// An outage that began 5 minutes ago.
const OUTAGE: StorageProbe = StorageProbe { is_failing: true, last_success_ms: NOW_MS - 5 * MINUTE_MS };

fn describe(cause: Option<&Cause>) -> String {
    cause.map_or("own".to_owned(), |cause| format!("{:?} {}", cause.kind(), cause.name).trim_end().to_owned())
}

fn scan(phase: StallPhase, minutes: u64, error: &str) -> Stall {
    let work = StalledWork::Scan.into();
    Stall { work, phase: phase.into(), stalled_ms: minutes * MINUTE_MS, error: error.to_owned(), ..Stall::default() }
}

fn attributed(mut corpus: Corpus, probe: StorageProbe) -> Corpus {
    attribute_corpus(&mut corpus, probe, NOW_MS);
    corpus
}

#[test]
fn job_is_a_consequence_only_if_its_time_and_its_error_fit() {
    let stuck = "it has been running for more than 60 s";
    let read = "failed to read object findings/a: 403 Forbidden";
    let write = "failed to write object audit/a: 403 Forbidden";
    let backup = "failed to access the backup location s3://backups: failed to write object a: 403 Forbidden";
    for (probe, minutes, error, expected) in [
        (HEALTHY, 1, backup, "own"),
        (OUTAGE, 6, backup, "own"),
        (OUTAGE, 4, backup, "StorageUnavailable"),
        (OUTAGE, 4, stuck, "StorageUnavailable"),
        (OUTAGE, 4, read, "StorageUnavailable"),
        (OUTAGE, 4, "failed to change the membership", "own"),
        (OUTAGE, 6, stuck, "own"),
        (OUTAGE, 6, read, "own"),
        (OUTAGE, 6, write, "StorageFailing"),
        (HEALTHY, 0, stuck, "own"),
        (HEALTHY, 0, read, "StorageFailing"),
        (HEALTHY, 1, read, "own"),
        (HEALTHY, 1, write, "StorageFailing"),
        (HEALTHY, 1, "failed to write object a: No space left on device (os error 28)", "DiskFull"),
    ] {
        let probe_job = BackgroundJob {
            name: STORAGE_PROBE_JOB.to_owned(),
            last_success_ms: probe.last_success_ms,
            error: if probe.is_failing { Some("timed out".to_owned()) } else { None },
            ..BackgroundJob::default()
        };
        let failing_since_ms = NOW_MS - minutes * MINUTE_MS;
        let job = BackgroundJob { failing_since_ms, error: Some(error.to_owned()), ..BackgroundJob::default() };
        let mut jobs = [job, probe_job];
        attribute_jobs(&mut jobs);
        assert_eq!(describe(jobs[0].cause.as_ref()), expected, "{error} for {minutes} minutes");
        assert_eq!(jobs[1].cause.is_some(), probe.is_failing);
    }
}

#[test]
fn stall_is_attributed_by_its_error_or_else_to_a_current_outage() {
    let silent = format!("{STORAGE_SILENT}: no answer for 40s from host/state/manifests/a");
    let no_object = format!("failed to read the corpus: {NO_OBJECT}: 500 Internal Server Error");
    let mount = "no answer for 40s from file:///nfs/mail/1; check its mount at /nfs";
    for (probe, stall, expected) in [
        (OUTAGE, scan(StallPhase::Running, 2, ""), "StorageUnavailable"),
        (OUTAGE, scan(StallPhase::Retrying, 2, &silent), "StorageUnavailable"),
        (OUTAGE, scan(StallPhase::Running, 7, ""), "own"),
        (OUTAGE, scan(StallPhase::Retrying, 7, &silent), "own"),
        (OUTAGE, scan(StallPhase::Retrying, 2, "the ruleset did not load"), "own"),
        (OUTAGE, scan(StallPhase::Retrying, 2, mount), "CorpusAccess mount /nfs"),
        (HEALTHY, scan(StallPhase::Retrying, 2, &silent), "StorageFailing"),
        (HEALTHY, scan(StallPhase::Retrying, 2, &no_object), "CorpusAccess bucket s3://files"),
        (HEALTHY, scan(StallPhase::Retrying, 2, "failed to read the corpus: failed to read object a"), "CorpusAccess"),
        (HEALTHY, scan(StallPhase::NoWorkers, 2, ""), "NoWorkers"),
        (HEALTHY, scan(StallPhase::NoWorkers, 2, mount), "CorpusAccess mount /nfs"),
        (HEALTHY, scan(StallPhase::Running, 2, ""), "own"),
    ] {
        let corpus = Corpus { url: "s3://files/in".to_owned(), stalls: vec![stall], ..Corpus::default() };
        let stall = attributed(corpus, probe).stalls.remove(0);
        assert_eq!(describe(stall.cause.as_ref()), expected, "{stall:?}");
    }
}

#[test]
fn failed_listing_explains_newer_stalls_and_the_gate() {
    let causes = |stall: Stall, gate_problems: &[&str]| {
        let corpus = Corpus {
            listing_error: "no answer for 40s from file:///nfs/mail; check its mount at /nfs".to_owned(),
            stalls: vec![stall],
            gate_problems: gate_problems.iter().map(ToString::to_string).collect(),
            ..Corpus::default()
        };
        let corpus = attributed(corpus, HEALTHY);
        [corpus.stalls[0].cause.as_ref(), corpus.gate_cause.as_ref()].map(describe)
    };
    let mount = "CorpusAccess mount /nfs";
    let both = [gate::LISTING_FAILED, gate::OVERDUE];
    assert_eq!(causes(scan(StallPhase::Waiting, 1, ""), &both), [mount, mount]);
    assert_eq!(causes(scan(StallPhase::Waiting, 9, ""), &both), ["own", "own"]);
    let paused = ["gating ruleset a is paused", gate::LISTING_FAILED];
    assert_eq!(causes(scan(StallPhase::Retrying, 9, "failed to open the corpus"), &paused), [mount, "own"]);
}

#[test]
fn errors_of_an_unmounted_volume_name_the_same_mount() {
    for error in [
        format!("/mnt/a: b/{SEEMS_UNMOUNTED}; mount its volume on this worker"),
        format!("/mnt/a: b{SEEMS_UNMOUNTED}; mount its volume on this worker"),
        format!("the corpus directory \"/mnt/a: b/mail\" does not exist; {}/mnt/a: b", Mount::ADVICE),
    ] {
        let stalls = vec![scan(StallPhase::Retrying, 2, &format!("failed to open the corpus: {error}"))];
        let corpus = attributed(Corpus { listing_error: error, stalls, ..Corpus::default() }, HEALTHY);
        let causes = [corpus.listing_cause.as_ref(), corpus.stalls[0].cause.as_ref()];
        assert_eq!(causes.map(describe), ["CorpusAccess mount /mnt/a: b"; 2]);
    }
}

#[test]
fn unavailable_dataset_explains_only_a_scan_that_has_not_started() {
    let causes = [StallPhase::Waiting, StallPhase::Running].map(|phase| {
        let note = DatasetNote { dataset: "nsrl".to_owned(), note: "currently unavailable".to_owned(), passing: true };
        let corpus = Corpus { dataset_notes: vec![note], stalls: vec![scan(phase, 2, "")], ..Corpus::default() };
        describe(attributed(corpus, HEALTHY).stalls[0].cause.as_ref())
    });
    assert_eq!(causes, ["DatasetUnavailable nsrl", "own"]);
}
