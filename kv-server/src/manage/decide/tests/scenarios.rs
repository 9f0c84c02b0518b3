use super::simulation::{AUTO, MANUAL, Simulation, v};
use crate::manage::decide::{IdleReason, Policy, Step, SwitchMode};

fn serving() -> Step {
    Step::Idle(IdleReason::Serving)
}

fn rollout_of(version: u32) -> [Step; 3] {
    [Step::Download(v(version)), Step::Open(v(version)), Step::Switch(v(version))]
}

#[test]
fn empty_server_downloads_and_serves_the_announced_version() {
    let mut sim = Simulation::new(AUTO);
    sim.expect(rollout_of(1));
    sim.expect([serving()]);
}

#[test]
fn idles_without_an_announcement() {
    let mut sim = Simulation::new(AUTO);
    sim.announced = None;
    sim.expect([Step::Idle(IdleReason::NothingAllowed)]);
}

#[test]
fn opens_the_new_version_before_switching() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.expect([Step::Download(v(2)), Step::Open(v(2))]);
    assert_eq!(sim.observed.serving, Some(v(1)));
    sim.expect([Step::Switch(v(2)), serving()]);
}

#[test]
fn keeps_the_previous_version_and_removes_older_ones() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.announce(3);
    sim.expect(rollout_of(3));
    sim.expect([Step::Close(v(1)), Step::Remove(v(1)), serving()]);
    assert!(sim.local.verified.contains(&v(2)) && sim.observed.opened.contains(&v(2)));
}

#[test]
fn retains_the_newest_versions_up_to_keep() {
    let sim = Simulation::serving(6, Policy { switch: SwitchMode::Auto, keep: 3 });
    assert_eq!(sim.local.verified, [v(3), v(4), v(5), v(6)].into());
    let sim = Simulation::serving(6, Policy { switch: SwitchMode::Auto, keep: 0 });
    assert_eq!(sim.local.verified, [v(5), v(6)].into(), "the previous version is always kept");
}

#[test]
fn does_not_remove_a_version_with_readers() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.announce(3);
    sim.expect(rollout_of(3));
    sim.expect([Step::Close(v(1))]);
    sim.observed.readers.insert(v(1));
    sim.expect([serving()]);
    sim.observed.readers.clear();
    sim.expect([Step::Remove(v(1))]);
}

#[test]
fn frees_disk_space_before_downloading() {
    let mut sim = Simulation::serving(3, AUTO);
    sim.local.verified.insert(v(1));
    sim.announce(4);
    sim.expect([Step::Remove(v(1)), Step::Download(v(4))]);
}

#[test]
fn resumes_an_interrupted_download_after_a_restart() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.interrupt_download(2);
    sim.restart();
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), Step::Idle(IdleReason::Unreachable(v(2)))]);
    assert!(sim.local.partial.contains(&v(2)));
    sim.local.reachable = true;
    sim.expect(rollout_of(2));
    sim.expect([serving()]);
}

#[test]
fn discards_an_unneeded_partial_download() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.interrupt_download(2);
    sim.announce(3);
    sim.expect([Step::Discard(v(2)), Step::Download(v(3))]);
    sim.interrupt_download(2);
    sim.pin(Some(1));
    sim.expect([Step::Discard(v(2)), serving()]);
}

#[test]
fn keeps_partial_downloads_until_the_first_announcement() {
    let mut sim = Simulation::new(AUTO);
    sim.announced = None;
    sim.interrupt_download(1);
    sim.expect([Step::Idle(IdleReason::NothingAllowed)]);
    sim.announce(1);
    sim.expect(rollout_of(1));
}

#[test]
fn manual_mode_stops_at_ready() {
    let mut sim = Simulation::serving(1, MANUAL);
    sim.announce(2);
    sim.expect([Step::Download(v(2)), Step::Open(v(2)), Step::Idle(IdleReason::Ready(v(2)))]);
    sim.set_override(2);
    sim.expect([Step::Switch(v(2)), serving()]);
}

#[test]
fn manual_mode_also_waits_after_a_global_rollback_or_pin() {
    let mut sim = Simulation::serving(2, MANUAL);
    sim.mark_bad(2);
    sim.expect([Step::Idle(IdleReason::Ready(v(1)))]);
    sim.set_override(1);
    sim.expect([Step::Switch(v(1)), serving()]);
    sim.pin(Some(2));
    sim.expect([Step::Idle(IdleReason::Ready(v(2)))]);
}

#[test]
fn override_lasts_until_the_next_announcement() {
    let mut sim = Simulation::serving(2, MANUAL);
    sim.set_override(1);
    sim.expect([Step::Switch(v(1)), serving()]);
    sim.announce(3);
    sim.expect([Step::Download(v(3)), Step::Open(v(3))]);
    assert!(matches!(sim.next(), Step::Close(_) | Step::Idle(IdleReason::Ready(_))), "must wait for a manual switch");
    assert_eq!(sim.observed.serving, Some(v(1)));
}

#[test]
fn manual_mode_serves_the_first_version_automatically() {
    let mut sim = Simulation::new(MANUAL);
    sim.expect(rollout_of(1));
}

#[test]
fn rollback_takes_one_step_and_excludes_the_version() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.roll_back();
    sim.expect([Step::Switch(v(1)), serving()]);
    sim.announce(2); // announcing the same version again does not clear the rollback
    sim.expect([serving()]);
    sim.announce(3);
    sim.expect(rollout_of(3));
}

#[test]
fn override_or_pin_restores_a_rolled_back_version() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.roll_back();
    sim.run_until_idle();
    sim.set_override(2);
    sim.expect([Step::Switch(v(2)), serving()]);

    let mut sim = Simulation::serving(2, AUTO);
    sim.roll_back();
    sim.run_until_idle();
    sim.pin(Some(2));
    sim.expect([Step::Switch(v(2)), serving()]);
}

#[test]
fn bad_version_is_replaced_by_the_previous_one() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.mark_bad(2);
    sim.expect([Step::Switch(v(1)), serving()]);
}

#[test]
fn keeps_serving_if_every_version_is_bad() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.mark_bad(2);
    sim.mark_bad(1);
    sim.expect([Step::Idle(IdleReason::NothingAllowed)]);
}

#[test]
fn pin_takes_precedence_over_everything_else() {
    let mut sim = Simulation::serving(3, AUTO);
    sim.mark_bad(1);
    sim.pin(Some(1));
    sim.set_override(3);
    sim.expect(rollout_of(1));
    assert_eq!(sim.observed.serving, Some(v(1)));
    sim.announce(4);
    assert!(!sim.run_until_idle().contains(&Step::Download(v(4))));
    sim.pin(None);
    assert!(sim.run_until_idle().contains(&Step::Switch(v(4))));
}

#[test]
fn failed_version_backs_off_while_the_old_one_is_served() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.fail(2);
    sim.wait(59_999);
    sim.expect([Step::Idle(IdleReason::BackingOff { version: v(2), until: sim.local.now + 1 })]);
    sim.wait(1);
    sim.expect(rollout_of(2));
}

#[test]
fn override_retries_a_failed_version_immediately() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.fail(2);
    sim.wait(1);
    sim.set_override(2);
    sim.expect([Step::Download(v(2))]);
    sim.fail(2); // the override predates this second failure
    sim.local.verified.remove(&v(2));
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { .. })));
}

#[test]
fn empty_server_falls_back_while_the_target_is_corrupt() {
    let mut sim = Simulation::new(AUTO);
    sim.announce(2);
    sim.fail(2);
    assert_eq!(sim.next(), Step::Download(v(1)));
    sim.local.working = Some(v(1));
    sim.wait(60_000);
    sim.expect([Step::Idle(IdleReason::Working(v(1)))]); // version 2 is not retried yet
    sim.local.working = None;
    sim.local.verified.insert(v(1));
    sim.expect([Step::Open(v(1)), Step::Switch(v(1))]);
    sim.expect(rollout_of(2));
    sim.expect([serving()]);
}

#[test]
fn keeps_a_partial_fallback_while_both_versions_back_off() {
    let mut sim = Simulation::new(AUTO);
    sim.announce(2);
    sim.fail(2);
    sim.fail(1);
    sim.interrupt_download(1);
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { version, .. }) if version == v(2)));
}

#[test]
fn empty_server_waits_if_no_fallback_applies() {
    let mut sim = Simulation::new(AUTO);
    sim.fail(1);
    let no_previous = sim.clone();
    sim.announce(2);
    sim.local.failures.clear();
    sim.fail(2);
    let [mut pinned, mut overridden, mut previous_is_bad, mut storage_fails, mut manual] =
        [(); 5].map(|()| sim.clone());
    pinned.pin(Some(2));
    overridden.set_override(2);
    previous_is_bad.mark_bad(1);
    storage_fails.local.failures.get_mut(&v(2)).unwrap().is_corrupt = false;
    manual.policy = MANUAL; // nothing would switch it away from the fallback
    for sim in [no_previous, pinned, overridden, previous_is_bad, storage_fails, manual] {
        assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { .. })), "{sim:#?}");
    }
}

#[test]
fn newer_announcement_cancels_a_download() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.local.working = Some(v(2));
    sim.expect([Step::Idle(IdleReason::Working(v(2)))]);
    sim.announce(3);
    sim.expect([Step::Cancel(v(2)), Step::Download(v(3))]);
}

#[test]
fn serves_a_downloaded_version_before_fetching_a_newer_one() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.local.working = Some(v(2));
    sim.local.is_downloaded = true;
    sim.announce(3);
    sim.expect([Step::Idle(IdleReason::Working(v(2)))]);
    sim.local.working = None;
    sim.local.verified.insert(v(2));
    sim.expect([Step::Open(v(2))]);
    sim.announce(4);
    sim.expect([Step::Switch(v(2))]);
    assert_eq!(sim.run_until_idle().last(), Some(&Step::Remove(v(1))));
    assert_eq!(sim.observed.serving, Some(v(4)), "version 3 was never downloaded, so it is skipped");
}

#[test]
fn abandons_at_most_one_download_in_a_row() {
    let mut sim = Simulation::serving(1, AUTO);
    for first in [2, 5] {
        let [second, third] = [first + 1, first + 2];
        sim.announce(first);
        sim.start(Step::Download(v(first)));
        sim.announce(second);
        sim.expect([Step::Cancel(v(first))]);
        assert_eq!(sim.next(), Step::Download(v(second)));
        sim.start(Step::Download(v(second)));
        sim.announce(third);
        sim.expect([Step::Idle(IdleReason::Working(v(second)))]);
        sim.local.working = None;
        sim.local.verified.insert(v(second));
        sim.expect([Step::Open(v(second)), Step::Switch(v(second))]);
    }
}

#[test]
fn protected_download_survives_a_storage_failure() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.start(Step::Download(v(2)));
    sim.announce(3);
    sim.expect([Step::Cancel(v(2))]);
    sim.start(Step::Download(v(3)));
    sim.announce(4);
    sim.local.working = None;
    sim.interrupt_download(3);
    sim.fail(3);
    sim.local.failures.get_mut(&v(3)).unwrap().is_corrupt = false;
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { version, .. }) if version == v(3)));
    let mut damaged = sim.clone();
    sim.wait(60_000);
    assert_eq!(sim.next(), Step::Download(v(3)));
    damaged.local.failures.get_mut(&v(3)).unwrap().is_corrupt = true;
    damaged.expect([Step::Discard(v(3)), Step::Download(v(4))]);
}

#[test]
fn abandons_a_downloaded_version_that_is_bad_or_overridden() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.local.working = Some(v(2));
    sim.local.is_downloaded = true;
    sim.announce(3);
    let before = sim.clone();
    sim.mark_bad(2);
    sim.expect([Step::Cancel(v(2)), Step::Download(v(3))]);
    sim = before.clone();
    sim.pin(Some(3));
    sim.expect([Step::Cancel(v(2)), Step::Download(v(3))]);
    sim = before;
    sim.set_override(3);
    sim.expect([Step::Cancel(v(2)), Step::Download(v(3))]);
}

#[test]
fn replaced_version_is_not_served_again_before_a_newer_one() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.set_override(1);
    sim.expect([Step::Switch(v(1)), serving()]);
    sim.announce(3);
    sim.expect(rollout_of(3));
}

#[test]
fn a_rollback_does_not_wait_for_a_download() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.announce(3);
    sim.local.working = Some(v(3));
    sim.roll_back();
    sim.expect([Step::Cancel(v(3)), Step::Switch(v(1))]);
}

#[test]
fn restart_serves_a_local_version_without_storage() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.announce(3);
    sim.restart();
    sim.expect([Step::Open(v(2)), Step::Switch(v(2)), Step::Idle(IdleReason::Unreachable(v(3)))]);
    sim.local.reachable = true;
    sim.expect(rollout_of(3));
}

#[test]
fn restart_reopens_the_rollback_version() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.expect([Step::Open(v(2)), Step::Switch(v(2)), Step::Open(v(1)), serving()]);

    sim.roll_back();
    sim.run_until_idle();
    sim.restart();
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), serving()]);
}

#[test]
fn opening_the_rollback_version_does_not_delay_a_download() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.expect([Step::Open(v(2)), Step::Switch(v(2))]);
    sim.local.working = Some(v(1));
    sim.expect([Step::Idle(IdleReason::Working(v(1)))]);
    sim.local.reachable = true;
    sim.announce(3);
    sim.expect([Step::Cancel(v(1)), Step::Download(v(3))]);
}

#[test]
fn restart_serves_an_already_verified_target() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.expect([Step::Download(v(2))]);
    sim.restart();
    sim.expect([Step::Open(v(2)), Step::Switch(v(2)), Step::Open(v(1)), serving()]);
}

#[test]
fn restart_does_not_switch_in_manual_mode() {
    let mut sim = Simulation::serving(1, MANUAL);
    sim.announce(2);
    sim.expect([Step::Download(v(2))]);
    sim.restart();
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), Step::Open(v(2)), Step::Idle(IdleReason::Ready(v(2)))]);
}

#[test]
fn rollback_survives_a_restart() {
    for policy in [AUTO, MANUAL] {
        let mut sim = Simulation::serving(2, policy);
        sim.roll_back();
        sim.run_until_idle();
        sim.restart();
        sim.expect([Step::Open(v(1)), Step::Switch(v(1)), serving()]);
    }
}

#[test]
fn without_any_announcement_the_newest_local_version_is_served() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.announced = None;
    sim.observed.last_served = None;
    sim.expect([Step::Open(v(2)), Step::Switch(v(2))]);
}

#[test]
fn pinned_server_restarts_with_the_pinned_or_last_served_version() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.pin(Some(1));
    sim.run_until_idle();
    sim.restart();
    sim.expect([Step::Open(v(1)), Step::Switch(v(1))]);

    let mut sim = Simulation::serving(2, AUTO);
    sim.pin(Some(9));
    sim.restart();
    sim.expect([Step::Open(v(2)), Step::Switch(v(2)), Step::Idle(IdleReason::Unreachable(v(9)))]);
}

#[test]
fn bad_version_is_replaced_immediately_by_a_good_open_one() {
    let mut sim = Simulation::serving(1, AUTO);
    sim.announce(2);
    sim.fail(2);
    sim.announce(3);
    sim.run_until_idle();
    assert_eq!((sim.observed.serving, sim.observed.previous), (Some(v(3)), Some(v(1))));
    // `dataset rollback` announces the previous version.
    sim.mark_bad(3);
    sim.announce(2);
    sim.expect([Step::Switch(v(1)), Step::Idle(IdleReason::BackingOff { version: v(2), until: 1_060_000 })]);
    sim.wait(60_000);
    assert_eq!(sim.run_until_idle().first(), Some(&Step::Download(v(2))));
    assert_eq!(sim.observed.serving, Some(v(2)));
}

#[test]
fn modified_files_are_reverified_and_verified_versions_come_first() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.local.verified.remove(&v(2));
    sim.local.unverified.insert(v(2));
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), Step::Verify(v(2)), Step::Open(v(2)), Step::Switch(v(2))]);

    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.local.unverified = std::mem::take(&mut sim.local.verified);
    sim.expect([Step::Verify(v(2)), Step::Open(v(2)), Step::Switch(v(2))]);

    let mut sim = Simulation::serving(2, AUTO);
    sim.announce(3);
    sim.restart();
    sim.local.unverified = std::mem::take(&mut sim.local.verified);
    sim.expect([Step::Verify(v(2)), Step::Open(v(2)), Step::Switch(v(2)), Step::Idle(IdleReason::Unreachable(v(3)))]);
}

#[test]
fn startup_falls_back_if_the_target_fails_to_open() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.fail(2);
    sim.expect([Step::Open(v(1)), Step::Switch(v(1))]);
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { .. })));
}

#[test]
fn nothing_is_deleted_before_something_is_served() {
    let mut sim = Simulation::serving(2, AUTO);
    sim.restart();
    sim.local.verified.extend([v(1), v(3), v(4)]);
    sim.announced.as_mut().unwrap().bad.extend([v(1), v(2), v(3), v(4)]);
    sim.expect([Step::Idle(IdleReason::NothingAllowed)]);
}
