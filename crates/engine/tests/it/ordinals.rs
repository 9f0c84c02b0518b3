//! Compares the prefilter's imphash with libyara's for functions that are imported by ordinal.

use prefilter::pe::{Imphash, imphash};

use crate::{compiled, file_types::small_pe, hits, source};

/// Returns a PE file that imports one function. Its section is at the same address and offset, 512.
pub(crate) fn importer(library: &str, ordinal: u32) -> Vec<u8> {
    let mut file = small_pe();
    for (at, value) in [(0x100, 512), (0x104, 40), (0x184, 512), (512, 560), (524, 580), (560, 1 << 31 | ordinal)] {
        file[at..at + 4].copy_from_slice(&u32::to_le_bytes(value));
    }
    file[580..][..library.len()].copy_from_slice(library.as_bytes());
    file
}

#[test]
fn known_ordinals_have_libyaras_names() {
    for (library, known) in [("WS2_32.dll", 47), ("wsock32.dll", 47), ("OLEAUT32.dll", 43), ("other.dll", 450)] {
        let (mut files, mut text) = (Vec::new(), "import \"pe\"\n".to_owned());
        for ordinal in 1..=450 {
            let file = importer(library, ordinal);
            if let Imphash::Known(hash) = imphash(&file) {
                let hash = u128::from_be_bytes(hash);
                text += &format!("rule r{ordinal} {{ condition: pe.imphash() == \"{hash:032x}\" }}\n");
                files.push((format!("r{ordinal}"), file));
            }
        }
        assert_eq!(files.len(), known, "{library}");
        let program = compiled(&[source("n", &text)]);
        for (rule, file) in files.iter().take(50) {
            assert_eq!(Vec::from_iter(hits(&program, file).iter().map(|hit| &hit.rule)), [rule], "{library}");
        }
    }
}
