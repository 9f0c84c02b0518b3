//! The journal of changes to the list of findings objects.

use types::{Digest, FileOrdinal, SegmentOrdinal, Tenant};

use crate::{
    Command, FindingsJournal,
    tests::harness::{Scenario, clean, corpus_key, found},
};

#[test]
fn journal_has_each_changed_result_until_it_is_too_old() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    scenario.scan_next(&found(1, 1, &[]));
    let mut journal = FindingsJournal::new(&scenario.state, Tenant::default());
    let mut other_tenant = FindingsJournal::new(&scenario.state, "other".parse().unwrap());
    let mut position = 0;
    let mut changed = |scenario: &Scenario| {
        let before = std::mem::replace(&mut position, journal.update(&scenario.state));
        journal.changes_after(before).unwrap().iter().map(|(_, segment, _)| segment.0).collect::<Vec<_>>()
    };

    scenario.scan_next(&found(1, 1, &[]));
    scenario.scan_next(&clean());
    assert_eq!((changed(&scenario), changed(&scenario)), (vec![1], vec![]));
    assert_eq!(other_tenant.update(&scenario.state), 0);

    let listing = scenario.start_listing(corpus);
    let gone = [0, 2].map(|segment| (SegmentOrdinal(segment), vec![FileOrdinal(0)])).into();
    scenario.accept(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
    scenario.finish_listing(&listing);
    assert_eq!(changed(&scenario), [0]);

    scenario.accept(Command::ReplaceManifests { corpus, manifests: vec![(SegmentOrdinal(1), Digest::of(b"own"))] });
    assert_eq!(changed(&scenario), [1]);

    scenario.accept(Command::DeleteCorpus { key: corpus_key("files") });
    assert_eq!(changed(&scenario), [0, 1]);
    assert_eq!(
        [0, 1, 5, 6].map(|after| journal.changes_after(after).map(|it| it.len())),
        [None, Some(2), Some(0), None]
    );
}
