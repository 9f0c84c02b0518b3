//! Tests the prefilter's separate plans for large files.

use engine::PrefilterMode;

use crate::{loaded, program_hits, source};

#[test]
fn size_limits_are_exact_at_the_boundaries_of_size_classes() {
    for size in [1 << 20, 4 << 20, 16 << 20] {
        let mut text = String::new();
        for (index, operator) in ["<", "<=", "==", "!=", ">=", ">"].iter().enumerate() {
            for limit in size - 1..=size + 1 {
                let start = r#"{ strings: $a = "needle" condition: $a and"#;
                text += &format!("rule left_{index}_{limit} {start} filesize {operator} {limit} }}\n");
                text += &format!("rule right_{index}_{limit} {start} {limit} {operator} filesize }}\n");
            }
        }
        let units = rules::program(&rules::split(vec![source("n", &text)]), None).units;
        let (with, without) =
            (loaded(&units, PrefilterMode::On { check_every: 0 }), loaded(&units, PrefilterMode::Off));
        for length in [size, size - 1] {
            let mut file = b"needle".to_vec();
            file.resize(length, 0);
            let mut scanner = with.scanner();
            scanner.scan_mem(&file, &engine::FileVars::new(b"file", 0), crate::TIMEOUT).unwrap();
            let mut candidates: Vec<_> =
                scanner.last_candidates().iter().map(|unit| &units.get(*unit).rules[0]).collect();
            candidates.sort();
            assert_eq!(candidates, program_hits(&without, &file).iter().map(|hit| &hit.rule).collect::<Vec<_>>());
        }
    }
}
