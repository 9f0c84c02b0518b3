//! Fuzzes the reader for indicators. It must not panic, and its results must be what its documentation says.

use std::{
    collections::BTreeSet,
    net::{Ipv4Addr, Ipv6Addr},
};

use indicators::{IndicatorKind, Limits, Reader, Reading};

const HASH: &str = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

pub(crate) fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    indicators::refang(&text);
    // Random input rarely has a structure, so also try it inside each one.
    let surroundings = [
        ("", ""),
        (&HASH[..40], HASH),
        ("type,value,comment\n", ""),
        ("md5\tfile name\tdomain\n", ""),
        ("rule a {", " condition: true }"),
        (r#"{"type": "indicator", "id": "indicator--1", "pattern": ""#, r#""}"#),
    ];
    for (before, after) in surroundings {
        if let Ok(reading) = indicators::read(&[before.as_bytes(), data, after.as_bytes()].concat(), Limits::DEFAULT) {
            check_reading(&reading);
        }
    }
    let rows: Vec<Vec<_>> = text.split(';').map(|row| row.split(',').map(str::to_owned).collect()).collect();
    let mut reader = Reader::new(Limits::DEFAULT);
    reader.add_table(&rows).expect("the table should be within the limits");
    check_reading(&reader.finish());
}

fn check_reading(reading: &Reading) {
    let mut seen = BTreeSet::new();
    for indicator in &reading.indicators {
        let (kind, value, label) = (indicator.kind, &indicator.value, &indicator.label);
        assert!(seen.insert((kind, value)));
        assert!(label.len() <= 200 && !label.contains(char::is_control));
        assert!(match kind {
            IndicatorKind::Md5 | IndicatorKind::Sha1 | IndicatorKind::Sha256 => indicator.hash().is_some(),
            IndicatorKind::Ipv4 => value.parse::<Ipv4Addr>().is_ok(),
            IndicatorKind::Ipv6 => value.parse::<Ipv6Addr>().is_ok(),
            IndicatorKind::Domain | IndicatorKind::Url | IndicatorKind::FileName => {
                !value.is_empty() && !value.contains(char::is_control)
            }
            IndicatorKind::YaraRule => value.ends_with('}'),
        });
    }
    assert!(reading.left_out().iter().all(|values| values.count >= values.examples.len() as u64));
}
