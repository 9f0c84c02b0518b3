//! Fuzzes CSV dialects. Detection must not panic, and normalization must not depend on how the input is split.

// The dataset crate links RocksDB, which takes too long to instrument. These modules need only the standard library.
#[path = "../../crates/dataset/src/build/source/dialect.rs"]
mod dialect;
#[path = "../../crates/dataset/src/build/source/normalize.rs"]
mod normalize;

use std::io::{BufReader, Read as _};

pub(crate) fn check(data: &[u8]) {
    let mut head = Vec::new();
    dialect::read_head(data, &mut head).unwrap();
    let dialect = dialect::Dialect::detect(&head, "k", &["v"]);
    let rows = &data[dialect.start..];
    let normalized = |capacity| {
        let mut text = Vec::new();
        normalize::Normalized::new(BufReader::with_capacity(capacity, rows), dialect).read_to_end(&mut text).unwrap();
        text
    };
    let text = normalized(1);
    assert_eq!(text, normalized(4096));
    assert!(text.len() <= rows.len() && (dialect.is_padded || text == rows));
}
