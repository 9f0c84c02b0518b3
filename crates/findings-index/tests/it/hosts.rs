//! Tests the hosts of indexed findings.

use std::sync::Arc;

use findings::Finding;
use findings_index::{Filter, GroupBy, Index, Triage};
use tempfile::{TempDir, tempdir};
use types::Digest;

use crate::sample::{Object, finding, open};

/// Returns an index of three runs, in which all files have the same content. Only `Case/WS-b/1` is gone.
fn index() -> (TempDir, Index) {
    let object = |corpus, segment, keys: &[&str]| {
        let at = |(file, key): (u32, &&str)| Finding {
            key: key.as_bytes().to_vec(),
            path: format!("/{corpus}/{key}").into_bytes(),
            sha256: Digest::of(b"same"),
            ..finding(file, "rule")
        };
        Object::new("rules", corpus, segment, 1, (0..).zip(keys).map(at).collect())
    };
    let mut objects = [
        object("fleet", 0, &["Case/WS-b/1", "Case/WS-a/1", "Case/notes"]),
        object("fleet", 1, &["Case/WS-a/2", "Case/WS-c/1"]),
        object("mail", 0, &["Case/WS-a/1"]),
    ];
    objects[0].listed.gone = vec![0];
    let root = tempdir().unwrap();
    let index = open(root.path(), &objects);
    objects.iter().for_each(|object| object.add_to(&index));
    (root, index)
}

fn with_pattern(pattern: &str) -> Triage {
    let mut triage = Triage::default();
    triage.set_host_patterns(Arc::new([("fleet".to_owned(), pattern.parse().unwrap())].into_iter().collect()));
    triage
}

fn of_hosts(hosts: &[&str]) -> Filter {
    Filter { hosts: hosts.iter().map(ToString::to_string).collect(), ..Filter::default() }
}

#[test]
fn facet_follows_the_current_pattern_and_ignores_its_own_filter() {
    let (_root, index) = index();
    let facet = |triage: &Triage| {
        let facets = index.snapshot().facets(&of_hosts(&["WS-a"]), triage).unwrap();
        (facets.total, facets.hosts.iter().map(|(host, count)| format!("{host}={count}")).collect::<Vec<_>>().join(" "))
    };
    assert_eq!(facet(&Triage::default()), (0, String::new()));
    assert_eq!(facet(&with_pattern("*/{host}")), (2, "=2 WS-a=2 WS-c=1".to_owned()));
    assert_eq!(facet(&with_pattern("{host}")), (0, "Case=4 =1".to_owned()));
}

#[test]
fn findings_are_selected_grouped_and_counted_by_host() {
    let ((_root, index), triage) = (index(), with_pattern("*/{host}"));
    let snapshot = index.snapshot();
    let hosts = |names: &[&str]| {
        let hits = snapshot.page(&of_hosts(names), &triage, None, 9).unwrap().items;
        hits.iter().map(|hit| triage.host(&snapshot.entry(hit).unwrap())).collect::<Vec<_>>()
    };
    assert_eq!(hosts(&["WS-c", "ws-a"]), [Some("WS-c".to_owned())]);
    assert_eq!(hosts(&[""]), [None, None]);
    for (by, gone, expected) in [(GroupBy::File, false, 2), (GroupBy::File, true, 3), (GroupBy::Rule, false, 2)] {
        let groups = snapshot.groups(by, &Filter { gone, ..Filter::default() }, &triage, None, 9).unwrap();
        assert_eq!(groups.items.iter().map(|group| group.hosts).collect::<Vec<_>>(), [expected]);
    }
    let counts = snapshot.by_host(&triage).unwrap();
    let counts: Vec<_> = counts.iter().map(|(host, findings)| (host.as_str(), findings.open)).collect();
    assert_eq!(counts, [("", 1), ("WS-a", 2), ("WS-b", 1), ("WS-c", 1)]);
}
