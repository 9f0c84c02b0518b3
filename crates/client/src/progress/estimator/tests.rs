//! Tests the estimator with the samples of simulated scans.

use std::time::Duration;

use tokio::time::Instant;

use super::{Amount, Estimator, Sample};

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const BYTES_PER_SECOND: u64 = 20 * MIB;

/// Returns one sample per second of a scan in which each file costs `overhead` bytes in addition to its size. `runs`
/// holds the number and the size of consecutive files.
fn scan(runs: &[(usize, u64)], overhead: u64) -> Vec<Sample> {
    let (mut done, mut cost, mut seconds) = (Amount::default(), 0, Vec::new());
    for size in runs.iter().flat_map(|&(files, size)| std::iter::repeat_n(size, files)) {
        cost += overhead + size;
        seconds.resize(usize::try_from(cost.div_ceil(BYTES_PER_SECOND)).unwrap(), done);
        done = done.saturating_add(Amount { files: 1, bytes: size });
    }
    seconds.into_iter().chain([done]).map(|so_far| Sample { done: so_far, total: done, is_total_known: true }).collect()
}

/// Returns the samples of a scan that takes 200 s at a constant speed.
fn steady_scan() -> Vec<Sample> {
    scan(&[(4_000, MIB)], 0)
}

/// Returns the estimate in seconds after each sample. Each sample is recorded 4 times in its second, as a watch does.
fn estimates(samples: &[Sample]) -> Vec<Option<u64>> {
    let (mut now, mut estimator) = (Instant::now(), Estimator::default());
    let estimate = |sample: &Sample| {
        for _ in 0..4 {
            estimator.record(now, *sample);
            now += Duration::from_millis(250);
        }
        estimator.time_left().map(|time| time.as_secs())
    };
    samples.iter().map(estimate).collect()
}

/// Asserts that from the second `from`, every estimate is within a factor of the true time, give or take 3 s.
#[track_caller]
fn assert_within(factor: f64, estimates: &[Option<u64>], from: usize) {
    let end = estimates.len() - 1;
    for (second, estimate) in estimates.iter().enumerate().take(end).skip(from) {
        let actual = (end - second) as f64;
        let range = (actual / factor - 3.0).max(1.0)..=actual * factor + 3.0;
        assert!(estimate.is_some_and(|it| range.contains(&(it as f64))), "at {second} s of {estimates:?}");
    }
    assert_eq!(estimates[end], None, "no files remain");
}

#[test]
fn steady_scan_counts_down_once_it_is_measured() {
    let expected: Vec<_> = (0..=200).map(|second| (6..200).contains(&second).then_some(200 - second)).collect();
    assert_eq!(estimates(&steady_scan()), expected);
}

#[test]
fn estimate_is_smooth_when_large_and_small_files_alternate() {
    // Each run takes 10 s. The estimator assumes an overhead of 16 KiB.
    for (overhead, factor) in [(4 * KIB, 2.5), (16 * KIB, 1.25), (64 * KIB, 2.5)] {
        let (small, large) = ((usize::try_from(200 * MIB / (overhead + 2 * KIB)).unwrap(), 2 * KIB), (5, 40 * MIB));
        for runs in [[small, large], [large, small]] {
            let estimates = estimates(&scan(&runs.repeat(6), overhead));
            assert_within(factor, &estimates, 10);
            let seconds: Vec<u64> = estimates.into_iter().flatten().collect();
            let is_smooth = |pair: &[u64]| pair[0].abs_diff(pair[1]) <= 3 + pair[0] / 5;
            assert!(seconds.windows(2).all(is_smooth), "{overhead}: {seconds:?}");
        }
    }
}

#[test]
fn empty_files_take_time() {
    assert_within(1.05, &estimates(&scan(&[(400, MIB), (50_000, 0)], 16 * KIB)), 6);
}

#[test]
fn whole_segments_give_an_estimate_after_3_advances() {
    let samples = steady_scan();
    let committed: Vec<_> = (0..samples.len()).map(|second| samples[second / 20 * 20]).collect();
    let estimates = estimates(&committed);
    assert_eq!(estimates[..80], [None; 80]);
    assert_eq!([estimates[80], estimates[99], estimates[100], estimates[199]], [120, 120, 100, 20].map(Some));
}

#[test]
fn time_in_the_queue_is_not_measured() {
    let samples = steady_scan();
    assert_eq!(estimates(&[&[samples[0]; 40][..], &samples].concat())[40..], estimates(&samples));
}

#[test]
fn stall_withdraws_the_estimate_and_is_not_measured() {
    let samples = steady_scan();
    let estimates = estimates(&[&samples[..=50], &[samples[50]; 100], &samples[51..]].concat());
    assert_eq!([estimates[109], estimates[111], estimates[150], estimates[152]], [Some(150), None, None, Some(148)]);
}

#[test]
fn change_of_leader_does_not_disturb_the_estimate() {
    let mut samples = steady_scan();
    let committed = samples[40];
    samples[55..58].fill(committed);
    assert_within(1.01, &estimates(&samples), 6);
}

#[test]
fn lost_job_and_rescan_restart_the_measurement() {
    let samples = steady_scan();
    let after_loss = estimates(&[&samples[..=100], &samples[70..]].concat());
    assert_eq!([after_loss[105], after_loss[112]], [Some(100), None]);
    assert_within(1.01, &after_loss, 117);
    assert_eq!(estimates(&[&samples[..100], &samples].concat())[100..], estimates(&samples));
}

#[test]
fn estimate_is_withheld_until_all_files_are_listed() {
    let mut samples = steady_scan();
    for sample in &mut samples[..30] {
        (sample.total, sample.is_total_known) = (sample.done.saturating_add(Amount { files: 1, bytes: 1 }), false);
    }
    let estimates = estimates(&samples);
    assert_eq!((&estimates[..30], estimates[30]), (&[None; 30][..], Some(170)));
}

#[test]
fn last_file_has_at_least_1_second_left() {
    let mut samples = steady_scan();
    samples[200].total.files += 1;
    assert_eq!(estimates(&samples)[200], Some(1));
}

#[test]
fn two_samples_give_a_rate() {
    let (start, samples, mut estimator) = (Instant::now(), steady_scan(), Estimator::default());
    estimator.record(start, samples[10]);
    assert_eq!(estimator.rate(), None);
    estimator.record(start + Duration::from_secs(120), samples[130]);
    let rate = estimator.rate().unwrap();
    assert_eq!((rate.files.round(), rate.bytes.round()), (20.0, BYTES_PER_SECOND as f64));
    assert_eq!(estimator.time_left(), None);
}
