//! Tests that units are charged only for the files that libyara ran them on.

use std::collections::BTreeMap;

use engine::{FileVars, PrefilterMode};
use rules::{program, split};

use crate::{TIMEOUT, loaded, source};

const RULES: &str = r#"
private rule text { condition: uint8(0) != 0 }
rule needle { strings: $a = "xmrig-needle" condition: text and $a }
rule always { condition: text }
rule never { strings: $a = "xmrig-thread" condition: $a }
"#;

/// Returns the number of files that each rule ran on.
fn ran(mode: PrefilterMode) -> BTreeMap<String, u32> {
    let units = program(&split(vec![source("n", RULES)]), None).units;
    let program = loaded(&units, mode);
    let mut scanner = program.scanner();
    for bytes in [&b"with an xmrig-needle"[..], b"without", b"without it, too"] {
        scanner.scan_mem(bytes, &FileVars::new(b"a", bytes.len() as u64), TIMEOUT).unwrap();
    }
    let costs = scanner.take_costs();
    assert!(costs.iter().all(|cost| cost.part == 0 && !cost.time.is_zero()));
    assert_eq!(scanner.take_costs(), []);
    costs.iter().map(|cost| (units.get(cost.index).rules[0].clone(), cost.files)).collect()
}

#[test]
fn units_are_charged_only_where_they_run() {
    let expected = BTreeMap::from([("always".to_owned(), 3), ("needle".to_owned(), 1)]);
    assert_eq!(ran(PrefilterMode::Strict), expected);
    assert_eq!(ran(PrefilterMode::On { check_every: 1 }), expected, "self-checks are not charged");
    assert_eq!(ran(PrefilterMode::Off), BTreeMap::new());
}
