//! Measures byte sequence frequencies in sample directories and writes `src/byte_frequency.bin`.
//!
//! ```text
//! cargo run --release -p prefilter --example learn -- crates/prefilter/src/byte_frequency.bin /usr WINDOWS_DIR
//! ```

use std::{collections::HashMap, fs, path::PathBuf};

use prefilter::learn::{SKETCH_BYTES, encode_frequency, fold, slots, three_byte_key};
use types::FileKind;

/// Maximum number of bytes sampled per file, so that large files do not dominate.
const MAX_BYTES: usize = 1 << 20;
/// Number of most frequent sequences to record. All others count as rare.
const MAX_SEQUENCES: usize = 40_000;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut arguments = std::env::args_os().skip(1).map(PathBuf::from);
    let to = arguments.next().ok_or("usage: learn OUTPUT DIRECTORY...")?;
    let mut open: Vec<_> = arguments.collect();
    let mut counts: [(HashMap<u32, u32>, f64); 3] = Default::default();
    while let Some(dir) = open.pop() {
        for entry in fs::read_dir(&dir)?.flatten() {
            let kind = entry.file_type()?;
            if kind.is_dir() {
                open.push(entry.path());
            } else if kind.is_file()
                && let Ok(bytes) = fs::read(entry.path())
            {
                let (counts, total) = &mut counts[FileKind::detect(&bytes) as usize];
                for four in bytes[..bytes.len().min(MAX_BYTES)].as_chunks::<4>().0 {
                    let folded = u32::try_from(fold(u32::from_le_bytes(*four).into()))?;
                    let [one, two, third, _] = folded.to_le_bytes();
                    *counts.entry(folded).or_default() += 1;
                    *counts.entry(three_byte_key([one, two, third])).or_default() += 1;
                    *total += 1.0;
                }
            }
        }
    }
    // Use each sequence's highest frequency in any file kind.
    let mut window_frequencies: HashMap<u32, f64> = HashMap::new();
    for (counts, total) in &counts {
        println!("{total} positions with {} distinct windows", counts.len());
        for (four, count) in counts.iter().filter(|(_, count)| **count > 2) {
            let frequency = window_frequencies.entry(*four).or_default();
            *frequency = frequency.max(f64::from(*count) / total);
        }
    }
    let mut window_frequencies: Vec<_> = window_frequencies.into_iter().collect();
    window_frequencies.sort_by(|one, other| other.1.total_cmp(&one.1));
    println!(
        "frequency of the rarest recorded sequence: {:?}",
        window_frequencies.get(MAX_SEQUENCES).map(|(_, frequency)| frequency)
    );
    let mut sketch = vec![0_u8; SKETCH_BYTES];
    for (four, frequency) in window_frequencies.iter().take(MAX_SEQUENCES) {
        for slot in slots(*four) {
            sketch[slot] = sketch[slot].max(encode_frequency(*frequency));
        }
    }
    Ok(fs::write(to, sketch)?)
}
