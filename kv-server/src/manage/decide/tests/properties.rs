//! Property tests: no sequence of events and steps may produce an invalid step.

use proptest::prelude::*;

use super::simulation::{Simulation, v};
use crate::manage::decide::{IdleReason, Policy, Step, SwitchMode, is_bad, target};

#[derive(Clone, Copy, Debug)]
enum Event {
    Step,
    /// The step starts and is still running when the next event occurs.
    Start,
    /// The running download receives its last byte.
    FinishDownload,
    StepFails,
    Announce(u32),
    MarkBad(u32),
    Pin(Option<u32>),
    Override(u32),
    RollBack,
    Wait(u64),
    Kill,
    Storage(bool),
    Corrupt(u32),
    ReadersLeave,
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let version = 1u32..7;
    let event = prop_oneof![
        8 => Just(Event::Step),
        2 => Just(Event::Start),
        1 => Just(Event::FinishDownload),
        1 => Just(Event::StepFails),
        2 => version.clone().prop_map(Event::Announce),
        1 => version.clone().prop_map(Event::MarkBad),
        1 => prop::option::of(version.clone()).prop_map(Event::Pin),
        1 => version.clone().prop_map(Event::Override),
        1 => Just(Event::RollBack),
        1 => (0u64..90_000).prop_map(Event::Wait),
        1 => Just(Event::Kill),
        1 => any::<bool>().prop_map(Event::Storage),
        1 => version.prop_map(Event::Corrupt),
        1 => Just(Event::ReadersLeave),
    ];
    prop::collection::vec(event, 0..60)
}

fn apply_event(sim: &mut Simulation, event: Event) {
    let step = sim.next();
    check(sim, &step);
    match event {
        Event::Step => {
            if let Step::Close(version) = &step {
                sim.observed.readers.insert(*version);
            }
            sim.local.working = None;
            sim.execute(&step);
        }
        Event::Start => {
            sim.start(step);
        }
        Event::FinishDownload => sim.local.is_downloaded = true,
        Event::StepFails => {
            if let Step::Download(version) = step {
                sim.local.partial.insert(version);
            }
            if let Step::Download(version) | Step::Verify(version) | Step::Open(version) = step {
                let sequence = (1..7).find(|n| v(*n) == version).unwrap();
                sim.fail(sequence);
            }
        }
        Event::Announce(version) => sim.announce(version),
        Event::MarkBad(version) => sim.mark_bad(version),
        Event::Pin(version) => sim.pin(version),
        Event::Override(version) => sim.set_override(version),
        Event::RollBack => {
            if sim.observed.serving.is_some() && sim.observed.previous.is_some() {
                sim.roll_back();
            }
        }
        Event::Wait(time) => sim.wait(time),
        Event::Kill => sim.restart(),
        Event::Storage(reachable) => sim.local.reachable = reachable,
        Event::Corrupt(version) => {
            if sim.local.verified.remove(&v(version)) {
                sim.local.unverified.insert(v(version));
            }
        }
        Event::ReadersLeave => sim.observed.readers.clear(),
    }
}

/// Asserts the invariants of a step in the state that produced it.
fn check(sim: &Simulation, step: &Step) {
    let Simulation { observed, announced, local, policy, .. } = sim;
    let announced = announced.as_ref();
    let pin = announced.and_then(|announced| announced.pin);
    let wanted = target(observed, announced);
    match step {
        Step::Download(version) | Step::Verify(version) | Step::Open(version) | Step::Switch(version) => {
            let is_target = Some(*version) == wanted;
            assert!(
                is_target || !is_bad(observed, announced, *version),
                "bad version chosen without a pin or override: {step:?}"
            );
            let is_superseded = *version > observed.serving.max(observed.previous).unwrap_or(*version)
                && Some(*version) < wanted
                && !matches!(step, Step::Download(_))
                && policy.switch == SwitchMode::Auto;
            let opens = matches!(step, Step::Open(_)) && observed.serving.is_some();
            let resumes_last = observed.serving.is_none() && observed.last_served == Some(*version);
            assert!(pin.is_none() || opens || resumes_last || pin == Some(*version), "step violates the pin: {step:?}");
            assert!(local.working.is_none(), "two jobs at once");
            let is_rollback_version = matches!(step, Step::Open(_)) && observed.previous == Some(*version);
            let leaves_bad =
                matches!(step, Step::Switch(_)) && observed.serving.is_some_and(|it| is_bad(observed, announced, it));
            let is_due = is_target || is_rollback_version || is_superseded || leaves_bad;
            assert!(is_due || observed.serving.is_none(), "unexpected version: {step:?}");
        }
        Step::Close(version) | Step::Remove(version) => {
            assert!(observed.serving.is_some(), "cleaned up while nothing was served");
            assert_ne!(Some(*version), observed.serving);
            assert_ne!(Some(*version), observed.previous, "rollback would need a download");
            assert_ne!(Some(*version), wanted);
        }
        Step::Cancel(version) => assert_eq!(Some(*version), local.working),
        Step::Discard(version) => {
            assert!(local.partial.contains(version) && local.working.is_none());
            assert!(Some(*version) != wanted || local.verified.contains(version) || local.unverified.contains(version));
        }
        Step::Idle(_) => {}
    }
    match step {
        Step::Download(version) => {
            assert!(local.reachable);
            assert!(!local.verified.contains(version), "downloaded twice");
        }
        Step::Open(version) => assert!(local.verified.contains(version), "opened an unverified version"),
        Step::Switch(version) => {
            assert!(observed.opened.contains(version), "switched to a version that is not open");
            let told = observed.order.is_some_and(|order| order.version == *version);
            assert!(
                policy.switch == SwitchMode::Auto || told || observed.serving.is_none(),
                "switched without an override in manual mode"
            );
        }
        Step::Remove(version) => {
            assert!(
                !observed.opened.contains(version) && !observed.readers.contains(version),
                "removed a version that is in use"
            );
        }
        _ => {}
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::budget(1_000, 5_000)))]

    #[test]
    fn no_event_sequence_produces_an_invalid_step(
        events in events(),
        manual in any::<bool>(),
        keep in 0usize..4,
    ) {
        let switch = if manual { SwitchMode::Manual } else { SwitchMode::Auto };
        let mut sim = Simulation::new(Policy { switch, keep });
        for event in events {
            apply_event(&mut sim, event);
        }
    }

    #[test]
    fn converges_to_the_target_once_faults_stop(
        events in events(),
        manual in any::<bool>(),
        keep in 0usize..4,
    ) {
        let switch = if manual { SwitchMode::Manual } else { SwitchMode::Auto };
        let mut sim = Simulation::new(Policy { switch, keep });
        for event in events {
            apply_event(&mut sim, event);
        }
        sim.local.reachable = true;
        sim.local.working = None;
        sim.observed.readers.clear();
        sim.wait(1_000_000);
        sim.run_until_idle();

        let wanted = target(&sim.observed, sim.announced.as_ref());
        match (sim.next(), wanted) {
            (Step::Idle(IdleReason::Serving), wanted) => prop_assert_eq!(sim.observed.serving, wanted),
            (Step::Idle(IdleReason::Ready(version)), wanted) => {
                prop_assert!(manual);
                prop_assert!(sim.observed.opened.contains(&version));
                prop_assert_eq!(Some(version), wanted);
            }
            (Step::Idle(IdleReason::NothingAllowed), None) => {}
            (step, wanted) => prop_assert!(false, "{:?} with {:?} wanted", step, wanted),
        }
        let unwanted = sim.local.partial.iter().any(|version| Some(*version) != wanted);
        prop_assert!(!unwanted || sim.announced.is_none(), "partial downloads accumulate: {:?}", sim.local.partial);
        let on_disk = sim.local.verified.len() + sim.local.unverified.len();
        prop_assert!(sim.observed.serving.is_none() || on_disk <= keep.max(1) + 4, "old versions accumulate: {}", on_disk);
    }
}
