//! Splits a datagram into lines, applies the rules and counts the outcomes.

use memchr::memchr_iter;

use crate::metrics::{Count, Tally};
use crate::pack::Packer;
use crate::rules::{Decision, Reason, Rules};

/// Filtering settings. A reload replaces them atomically.
#[derive(Debug)]
pub struct Policy {
    pub rules: Rules,
    /// If true, lines that the rules would drop are counted but still forwarded.
    pub dry_run: bool,
    /// Maximum line length. Longer lines are dropped because the agent would truncate them.
    pub max_line_bytes: usize,
    /// Whether lines from different incoming datagrams may share an outgoing one.
    pub join_datagrams: bool,
}

/// A received datagram.
#[derive(Clone, Copy, Debug)]
pub struct Received<'a> {
    pub bytes: &'a [u8],
    /// The datagram was larger than the buffer, so its last line is incomplete.
    pub truncated: bool,
}

/// Filters one datagram and adds the lines that pass to `packer`. Calls `send` to flush `packer` whenever it is full.
///
/// Lines end at `\n`, and empty lines are skipped. A trailing newline is optional, and a missing one is not added. No
/// other byte is interpreted, so any encoding passes through.
pub fn filter_datagram(
    policy: &Policy,
    received: Received<'_>,
    packer: &mut Packer,
    tally: &mut Tally,
    mut send: impl FnMut(&mut Packer, &mut Tally),
) {
    tally.add(Count::DatagramsReceived, 1);
    tally.add(Count::BytesReceived, received.bytes.len() as u64);
    let ends = received.bytes.ends_with(b"\n");
    let mut lines = 0;
    for (line, is_complete) in split_lines(received) {
        lines += 1;
        if is_complete && line.len() <= policy.max_line_bytes {
            if is_forwarded(policy, line, tally) && packer.push(line, ends).is_err() {
                send(packer, tally);
                packer.push(line, ends).expect("any line fits in an empty packer");
            }
        } else {
            tally.add(Count::LinesTooLong, 1);
        }
    }
    tally.add(Count::LinesReceived, lines);
    if !policy.join_datagrams {
        packer.close();
    }
}

/// Returns each non-empty line, and whether it is complete.
fn split_lines(received: Received<'_>) -> impl Iterator<Item = (&[u8], bool)> {
    let Received { bytes, truncated } = received;
    let ends = memchr_iter(b'\n', bytes).map(|end| (end, true)).chain([(bytes.len(), !truncated)]);
    let mut start = 0;
    ends.filter_map(move |(end, is_complete)| {
        let line = &bytes[start..end];
        start = end + 1;
        (!line.is_empty()).then_some((line, is_complete))
    })
}

fn is_forwarded(policy: &Policy, line: &[u8], tally: &mut Tally) -> bool {
    let Decision::Drop(reason) = policy.rules.decide(line) else { return true };
    if let Reason::BlockedPrefix(entry) = reason {
        policy.rules.hits.add(entry);
    }
    tally.add(if policy.dry_run { would_drop(reason) } else { dropped(reason) }, 1);
    policy.dry_run
}

fn dropped(reason: Reason) -> Count {
    match reason {
        Reason::BlockedPrefix(_) => Count::DroppedByPrefix,
        Reason::BlockedPattern => Count::DroppedByPattern,
        Reason::NotAllowed => Count::DroppedNotAllowed,
    }
}

fn would_drop(reason: Reason) -> Count {
    match reason {
        Reason::BlockedPrefix(_) => Count::WouldDropByPrefix,
        Reason::BlockedPattern => Count::WouldDropByPattern,
        Reason::NotAllowed => Count::WouldDropNotAllowed,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::rules::{Patterns, PrefixList};

    #[test]
    fn drops_blocked_lines_and_preserves_order() {
        let scenario = Scenario::new(&["no."]);
        let (sent, tally) = scenario.run(&[b"a:1|c\nno.x:1|c\nb:2|g|@0.5|#t:v\n", b"c:3|ms"]);
        assert_eq!(sent, [b"a:1|c\nb:2|g|@0.5|#t:v\nc:3|ms"]);
        assert_eq!((tally.get(Count::LinesReceived), tally.get(Count::DroppedByPrefix)), (4, 1));
    }

    #[test]
    fn preserves_a_trailing_newline() {
        let scenario = Scenario::new(&["no."]);
        let cases: [(&[&[u8]], &[u8]); 5] = [
            (&[b"a:1|c\n"], b"a:1|c\n"),
            (&[b"a:1|c\nno.x:1|c\n"], b"a:1|c\n"),
            (&[b"a:1|c\nno.x:1|c"], b"a:1|c"),
            (&[b"a:1|c", b"b:1|c\n"], b"a:1|c\nb:1|c\n"),
            (&[b"a:1|c\n", b"b:1|c"], b"a:1|c\nb:1|c"),
        ];
        for (received, expected) in cases {
            assert_eq!(scenario.run(received).0, [expected]);
        }
        let separate = Scenario { join_datagrams: false, ..scenario };
        assert_eq!(separate.run(&[b"a:1|c\n", b"b:1|c"]).0, [&b"a:1|c\n"[..], b"b:1|c"]);
    }

    #[test]
    fn a_dry_run_counts_and_forwards() {
        let scenario = Scenario { dry_run: true, ..Scenario::new(&["no."]) };
        let (sent, tally) = scenario.run(&[b"no.x:1|c"]);
        assert_eq!(sent, [b"no.x:1|c"]);
        assert_eq!((tally.get(Count::DroppedByPrefix), tally.get(Count::WouldDropByPrefix)), (0, 1));
    }

    #[test]
    fn datagrams_stay_separate_without_joining() {
        let scenario = Scenario { join_datagrams: false, ..Scenario::new(&["no."]) };
        let (sent, _) = scenario.run(&[b"a:1|c\nb:1|c", b"no.x:1|c", b"c:1|c"]);
        assert_eq!(sent, [&b"a:1|c\nb:1|c"[..], b"c:1|c"]);
    }

    #[test]
    fn handles_malformed_input() {
        let long = [b'x'; 65_507];
        let inputs: [(&[u8], &[&[u8]]); 7] = [
            (b"", &[]),
            (b"\n", &[]),
            (b"\n\n\n\n", &[]),
            (b"no colon", &[b"no colon"]),
            (b"\xff\xfe\x00:1|c\n\xc3", &[b"\xff\xfe\x00:1|c\n\xc3"]),
            (&long, &[]),
            (b"::::\n||||\n_sc|\n_e{", &[b"::::\n||||\n_sc|\n_e{"]),
        ];
        for (input, expected) in inputs {
            let (sent, _) = Scenario::new(&["no."]).run(&[input]);
            assert_eq!(sent, expected, "{}", input.escape_ascii());
        }
    }

    #[test]
    fn drops_and_counts_only_the_overlong_line() {
        let scenario = Scenario { max_line_bytes: 5, ..Scenario::new(&[]) };
        let (sent, tally) = scenario.run(&[b"a:1|c\nbb:1|c\nc:1|c"]);
        assert_eq!((sent, tally.get(Count::LinesTooLong)), (vec![b"a:1|c\nc:1|c".to_vec()], 1));
    }

    #[test]
    fn drops_the_last_line_of_a_truncated_datagram() {
        let policy = Scenario::new(&[]).policy();
        let (mut packer, mut tally) = (Packer::new(100), Tally::default());
        let received = Received { bytes: b"a:1|c\nb:1", truncated: true };
        filter_datagram(&policy, received, &mut packer, &mut tally, |_, _| unreachable!("the packer has room"));
        assert_eq!((packer.datagram(0), tally.get(Count::LinesTooLong)), ((&b"a:1|c"[..], 1), 1));
    }

    proptest! {
        /// Compares the filter with a reference model. The model splits the input at newlines, drops lines that match a
        /// prefix, and preserves the order.
        #[test]
        fn matches_the_reference_model(
            datagrams in prop::collection::vec(prop::collection::vec(prop::sample::select(&b"ab:|\n\n\xff"[..]), 0..60), 0..150),
            limit in 1_usize..40,
            join_datagrams: bool,
        ) {
            let scenario = Scenario { limit, join_datagrams, ..Scenario::new(&["ab", "b:"]) };
            let datagrams: Vec<&[u8]> = datagrams.iter().map(Vec::as_slice).collect();
            let (sent, tally) = scenario.run(&datagrams);

            let all = || datagrams.iter().flat_map(|datagram| datagram.split(|byte| *byte == b'\n')).filter(|line| !line.is_empty());
            let wanted: Vec<&[u8]> = all().filter(|line| !line.starts_with(b"ab") && !line.starts_with(b"b:")).collect();
            let forwarded: Vec<&[u8]> = sent.iter().map(|datagram| datagram.strip_suffix(b"\n").unwrap_or(datagram)).flat_map(|lines| lines.split(|byte| *byte == b'\n')).collect();
            prop_assert_eq!(&forwarded, &wanted);
            prop_assert_eq!(tally.get(Count::LinesReceived), all().count() as u64);
            prop_assert_eq!(tally.get(Count::DroppedByPrefix), (all().count() - wanted.len()) as u64);
            for datagram in &sent {
                let line = datagram.strip_suffix(b"\n").unwrap_or(datagram);
                prop_assert!(datagram.len() <= limit || !line.contains(&b'\n'));
            }
        }
    }

    struct Scenario {
        blocked: PrefixList,
        limit: usize,
        max_line_bytes: usize,
        join_datagrams: bool,
        dry_run: bool,
    }

    impl Scenario {
        fn new(prefixes: &[&str]) -> Self {
            let mut blocked = PrefixList::default();
            prefixes.iter().for_each(|prefix| blocked.push(prefix).unwrap());
            Self { blocked, limit: 1432, max_line_bytes: 8192, join_datagrams: true, dry_run: false }
        }

        fn policy(&self) -> Policy {
            Policy {
                rules: Rules::new(self.blocked.clone(), Patterns::default(), None),
                dry_run: self.dry_run,
                max_line_bytes: self.max_line_bytes,
                join_datagrams: self.join_datagrams,
            }
        }

        /// Filters `datagrams` and returns the datagrams sent and the counts.
        fn run(&self, datagrams: &[&[u8]]) -> (Vec<Vec<u8>>, Tally) {
            let (policy, mut packer, mut tally) = (self.policy(), Packer::new(self.limit), Tally::default());
            let mut sent = Vec::new();
            let mut send = |packer: &mut Packer, _: &mut Tally| {
                sent.extend((0..packer.len()).map(|index| packer.datagram(index).0.to_vec()));
                packer.clear();
            };
            for bytes in datagrams {
                let received = Received { bytes, truncated: false };
                filter_datagram(&policy, received, &mut packer, &mut tally, &mut send);
            }
            send(&mut packer, &mut tally);
            (sent, tally)
        }
    }
}
