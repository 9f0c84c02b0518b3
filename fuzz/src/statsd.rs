//! Fuzzes statsd-filter with arbitrary datagrams and prefixes. For every input:
//!
//! - It does not panic.
//! - Each line is either forwarded intact or counted once as dropped or too long.
//! - Line order is preserved.
//! - The trie agrees with a linear search of the prefixes.
//! - No datagram with several lines exceeds the size limit.

use statsd_filter::filter::{Policy, Received, filter_datagram};
use statsd_filter::metrics::{Count, Tally};
use statsd_filter::pack::Packer;
use statsd_filter::rules::{Patterns, PrefixList, Rules, metric_name};

/// Separates prefixes and datagrams in the input. The code under test gives this byte no special meaning.
const SEPARATOR: u8 = 0;

pub(crate) fn check(data: &[u8]) {
    let [choice, limit, max_line_bytes, prefixes, input @ ..] = data else { return };
    let (limit, max_line_bytes) = (usize::from(*limit) + 1, usize::from(*max_line_bytes) + 1);
    let (is_joining, is_truncated) = (choice & 1 == 0, choice & 2 != 0);
    let mut parts = input.split(|byte| *byte == SEPARATOR);
    let prefixes: Vec<&str> =
        parts.by_ref().take(usize::from(prefixes % 16)).filter_map(|part| std::str::from_utf8(part).ok()).collect();
    let datagrams: Vec<&[u8]> = parts.collect();

    let mut list = PrefixList::default();
    let prefixes: Vec<&str> = prefixes.into_iter().filter(|prefix| list.push(prefix).is_ok()).collect();
    let policy = Policy {
        rules: Rules::new(list, Patterns::default(), None),
        dry_run: false,
        max_line_bytes,
        join_datagrams: is_joining,
    };
    let (sent, tally) = run(&policy, limit, &datagrams, is_truncated);

    let mut expected = Vec::new();
    let (mut received, mut dropped, mut too_long) = (0, 0, 0);
    for datagram in &datagrams {
        let lines: Vec<&[u8]> = datagram.split(|byte| *byte == b'\n').collect();
        for (index, line) in lines.iter().enumerate().filter(|(_, line)| !line.is_empty()) {
            assert!(line.starts_with(metric_name(line)), "a line starts with its metric name");
            received += 1;
            if line.len() > max_line_bytes || (is_truncated && index + 1 == lines.len()) {
                too_long += 1;
            } else if prefixes.iter().any(|prefix| line.starts_with(prefix.as_bytes())) {
                dropped += 1;
            } else {
                expected.push(*line);
            }
        }
    }
    // The last line of a datagram may keep its newline.
    let sent: Vec<&[u8]> = sent.iter().map(|datagram| datagram.strip_suffix(b"\n").unwrap_or(datagram)).collect();
    let forwarded: Vec<&[u8]> = sent.iter().flat_map(|datagram| datagram.split(|byte| *byte == b'\n')).collect();
    assert_eq!(forwarded, expected, "forwarded lines");
    let counts = [Count::LinesReceived, Count::DroppedByPrefix, Count::LinesTooLong].map(|count| tally.get(count));
    assert_eq!(counts, [received, dropped, too_long], "received, dropped, too long");
    for datagram in &sent {
        assert!(datagram.len() <= limit || !datagram.contains(&b'\n'), "a joined datagram exceeds the limit");
    }
}

/// Filters `datagrams` and returns the datagrams sent and the counts.
fn run(policy: &Policy, limit: usize, datagrams: &[&[u8]], truncated: bool) -> (Vec<Vec<u8>>, Tally) {
    let (mut packer, mut tally, mut sent) = (Packer::new(limit), Tally::default(), Vec::new());
    let mut send = |packer: &mut Packer, _: &mut Tally| {
        sent.extend((0..packer.len()).map(|index| packer.datagram(index).0.to_vec()));
        packer.clear();
    };
    for bytes in datagrams {
        filter_datagram(policy, Received { bytes, truncated }, &mut packer, &mut tally, &mut send);
    }
    send(&mut packer, &mut tally);
    (sent, tally)
}
