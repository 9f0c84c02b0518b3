//! Host patterns, and the times of gone files.

use types::{CorpusId, CorpusSpec, FileOrdinal, SegmentOrdinal, Tenant, Timestamp};

use crate::{
    Command, HOSTS_FORMAT,
    tests::harness::{Scenario, clean},
};

fn gone_at(scenario: &Scenario, corpus: CorpusId, segment: u32, file: u32) -> Option<Timestamp> {
    scenario.state.corpus(corpus).unwrap().gone_at(SegmentOrdinal(segment), FileOrdinal(file))
}

#[test]
fn host_pattern_needs_the_new_format_and_no_rescan() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    scenario.finish_all();
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let spec = CorpusSpec { host_pattern: Some("{host}".parse().unwrap()), ..stored.spec };
    let put = Command::PutCorpus { key: stored.key, spec };
    assert_eq!(put.format(), HOSTS_FORMAT);
    scenario.accept(put);
    assert_eq!((scenario.finish_all(), scenario.state.export(&Tenant::default()).0.format), (0, HOSTS_FORMAT));
}

#[test]
fn gone_file_keeps_its_first_time_through_a_merge() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    (0..2).for_each(|segment| scenario.scan_first((corpus, rules), segment, &clean()));
    scenario.remove_files(corpus, 1, [0]);
    assert_eq!(gone_at(&scenario, corpus, 1, 0), None, "a member of release 0.4 would record no time");

    scenario.accept(Command::EnableFormat13);
    let times = [1, 2].map(|last| {
        scenario.wait_ms(60_000);
        let earliest = scenario.now();
        scenario.remove_files(corpus, 1, 0..=last);
        gone_at(&scenario, corpus, 1, last).filter(|at| (earliest..=scenario.now()).contains(at)).unwrap()
    });
    scenario.merge(corpus, &[0, 1]);
    let merged = [10, 11, 12, 13].map(|file| gone_at(&scenario, corpus, 2, file));
    assert_eq!(merged, [None, Some(times[0]), Some(times[1]), None]);
    assert_eq!(gone_at(&scenario, corpus, 1, 1), None);
    assert_eq!(scenario.state.export(&Tenant::default()).0.format, HOSTS_FORMAT);
}
