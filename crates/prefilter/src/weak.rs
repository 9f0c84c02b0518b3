//! Detects weak rules without scanning any files. A rule is weak if almost every file satisfies its precondition, so
//! that the prefilter rarely skips the rule.

use rules::{Comparison, Literal, Precondition, Test, Value};
use types::FileKind;

use crate::{integers::compare, kind::FileClass, window};

/// Frequency above which a literal counts as common, in occurrences per file position. A common literal occurs in most
/// files of typical size.
const COMMON_FREQUENCY: f64 = 1e-4;
/// A literal without a frequency estimate counts as common if it has at most this many non-wildcard bits. Any literal
/// this short occurs in most files of typical size.
const FEW_BITS: u32 = 16;
/// Typical file sizes. A size test that accepts most of them is not selective.
const SIZES: [i64; 3] = [4 << 10, 64 << 10, 1 << 20];

/// Returns the file kinds for which `precondition` is almost always true. The prefilter can rarely skip the rule unit
/// for such files.
pub fn weak_kinds(precondition: &Precondition, literals: &[Literal]) -> Vec<FileKind> {
    let is_weak =
        |kind: &FileKind| is_common(&FileClass { kind: *kind, min_bytes: 0 }.assume(precondition, literals), literals);
    FileKind::ALL.into_iter().filter(is_weak).collect()
}

fn is_common(precondition: &Precondition, literals: &[Literal]) -> bool {
    match precondition {
        Precondition::Always => true,
        Precondition::Contains(literal) => is_ubiquitous(&literals[*literal as usize]),
        Precondition::Test(test) => holds_for_most_sizes(test),
        Precondition::All(all) => all.iter().all(|precondition| is_common(precondition, literals)),
        Precondition::AtLeast(count, all) => {
            all.iter().filter(|precondition| is_common(precondition, literals)).count() >= *count
        }
        // File type tests have already been simplified away. The other preconditions listed here are selective.
        Precondition::Never
        | Precondition::FileType(_)
        | Precondition::At(..)
        | Precondition::VersionInfo(_)
        | Precondition::Imphash(_)
        | Precondition::FileHash(_)
        | Precondition::Exports(_)
        | Precondition::SignerName(_)
        | Precondition::Pieces(_)
        | Precondition::Text(..) => false,
    }
}

fn is_ubiquitous(literal: &Literal) -> bool {
    window::may_reach_frequency(literal, COMMON_FREQUENCY)
        .unwrap_or_else(|| literal.mask.iter().map(|mask| mask.count_ones()).sum::<u32>() <= FEW_BITS)
}

fn holds_for_most_sizes(test: &Test) -> bool {
    let holds = |size: i64| match (&test.left, &test.right) {
        (Value::FileSize, Value::Number(number)) => compare(size, test.comparison, *number),
        (Value::Number(number), Value::FileSize) => compare(*number, test.comparison, size),
        // Inequality with a constant is not selective either.
        (Value::Read { .. }, Value::Number(_)) | (Value::Number(_), Value::Read { .. }) => {
            test.comparison == Comparison::NotEqual
        }
        _ => false,
    };
    SIZES.into_iter().filter(|size| holds(*size)).count() * 2 > SIZES.len()
}

#[cfg(test)]
mod tests {
    use types::RulesetSource;

    use super::*;

    fn weak(rule: &str) -> Vec<FileKind> {
        let text = format!("import \"pe\" import \"elf\" rule r {{ {rule} }}");
        let units = rules::program(&rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]), None).units;
        weak_kinds(&units.get(0).precondition, units.literals())
    }

    #[test]
    fn rule_without_rare_preconditions_is_weak() {
        use FileKind::{Elf, Other, Pe};
        let all = vec![Other, Elf, Pe];
        for (rule, expected) in [
            ("condition: true", all.clone()),
            ("condition: filesize < 5MB", all.clone()),
            ("condition: filesize < 1KB", vec![]),
            ("condition: filesize > 100 and filesize < 1MB and uint8(4) != 0", all.clone()),
            ("condition: false", vec![]),
            // Almost every file contains any given 2 bytes, and a run of zeros.
            ("strings: $a = { 4D 5A } condition: $a", all.clone()),
            ("strings: $a = { 00 00 00 00 } condition: $a", all.clone()),
            ("strings: $a = { 00 00 00 00 } $b = \"xmrig-proxy\" condition: any of them", all.clone()),
            ("strings: $a = { 00 00 00 00 } $b = \"xmrig-proxy\" condition: all of them", vec![]),
            ("strings: $a = \"xmrig-proxy\" condition: $a", vec![]),
            ("strings: $a = \"xmrig-proxy\" condition: not $a", all.clone()),
            // Short but rare.
            ("strings: $a = \"secret\" nocase condition: $a", vec![]),
            ("strings: $a = /curl[ \\t]/ $b = /gh[ps]_[a-z0-9]{9}/ condition: any of them", vec![]),
            ("strings: $a = \"the\" condition: $a", all),
            ("condition: uint16(0) == 0x5a4d", vec![Pe]),
            ("condition: uint32be(0) == 0x7f454c46 and elf.type == elf.ET_EXEC", vec![Elf]),
            ("condition: pe.is_pe and pe.number_of_sections > 3", vec![Pe]),
            ("condition: pe.imphash() == \"0123456789abcdef0123456789abcdef\"", vec![]),
            ("condition: filename == \"a.exe\"", vec![]),
        ] {
            assert_eq!(weak(rule), expected, "{rule}");
        }
    }
}
