//! Tests that prefiltering by file kind gives the same results as running all rules.

use std::{fmt::Write as _, path::Path, sync::Arc};

use engine::{FileVars, Part, PrefilterMode, Program, ProgramPart, compile};
use rules::{program, split};
use testkit::Rng;
use types::RulesetSource;

use crate::{TIMEOUT, hits, index::IndexCheck, loaded, program_hits, source};

/// Returns local executables, truncated and corrupted copies, and files that only resemble executables.
fn samples() -> Vec<Vec<u8>> {
    let mut samples: Vec<Vec<u8>> = [
        &b""[..],
        b"M",
        b"MZ",
        b"\x7f",
        b"\x7fE",
        b"\x7fEL",
        b"\x7fELF",
        b"\x7fELG",
        b"ELF\x7f",
        b"ZM",
        b"mz",
        b"alpha beta",
        b"MZ alpha and what is not a program",
        b"\x7fELF alpha and what is not a program",
    ]
    .into_iter()
    .map(<[u8]>::to_vec)
    .collect();
    samples.push([b"MZ".as_slice(), &[0; 4000]].concat());
    samples.push([b"\x7fELF\x02\x01\x01".as_slice(), &[0; 4000], b"alpha"].concat());
    samples.push([b"\x7fELF\x01\x02\x01".as_slice(), &[0xff; 400]].concat());
    samples.push(small_pe());
    samples.push([b" ".as_slice(), &small_pe()].concat());
    for name in ["true", "ls", "env", "sort"] {
        let Ok(bytes) = std::fs::read(Path::new("/usr/bin").join(name)) else { continue };
        samples.push(bytes[..bytes.len().min(4096)].to_vec());
        samples.push(bytes[1..].to_vec());
        samples.push([b"MZ", &bytes[2..]].concat());
        samples.push(bytes);
    }
    samples
}

/// Returns a PE file with one empty section.
pub(crate) fn small_pe() -> Vec<u8> {
    let mut bytes = vec![0; 1024];
    let mut put = |at: usize, value: &[u8]| bytes[at..at + value.len()].copy_from_slice(value);
    put(0, b"MZ");
    put(0x3c, &0x80_u32.to_le_bytes());
    put(0x80, b"PE\0\0");
    put(0x84, &0x14c_u16.to_le_bytes());
    put(0x86, &1_u16.to_le_bytes());
    put(0x94, &0xe0_u16.to_le_bytes());
    put(0x96, &0x102_u16.to_le_bytes());
    put(0x98, &0x10b_u16.to_le_bytes());
    put(0xf4, &16_u32.to_le_bytes());
    put(0x178, b"alpha");
    put(0x180, &512_u32.to_le_bytes());
    put(0x188, &512_u32.to_le_bytes());
    put(0x18c, &512_u32.to_le_bytes());
    bytes
}

/// Asserts that the prefilter does not change the results. Returns the numbers of (unit, file) pairs run, of all such
/// pairs, and of hits.
fn assert_same(sources: Vec<RulesetSource>, samples: &[Vec<u8>]) -> (usize, usize, usize) {
    let program = program(&split(sources), None);
    let (all, prefiltered) =
        (loaded(&program.units, PrefilterMode::Off), loaded(&program.units, PrefilterMode::Strict));
    let mut scanner = prefiltered.scanner();
    let (mut run, mut found, index) = (0, 0, IndexCheck::new(&program.units));
    for bytes in samples {
        // Hits of rules that were compiled only as dependencies may differ, so filter by owner.
        let counts = |hit: &engine::Hit| program.owners.get(&hit.namespace, &hit.rule).is_some();
        let vars = FileVars::new(b"dir/sample.bin", bytes.len() as u64);
        let (mut expected, mut prefiltered) =
            (program_hits(&all, bytes), scanner.scan_mem(bytes, &vars, TIMEOUT).unwrap());
        expected.retain(counts);
        prefiltered.retain(counts);
        run += scanner.last_candidates().len();
        found += expected.len();
        index.assert_finds(&expected, bytes, &vars);
        assert_eq!(prefiltered, expected, "begins {:?}\n{:#?}", &bytes[..bytes.len().min(8)], program.units);
    }
    (run, samples.len() * program.units.len(), found)
}

#[test]
fn prefilter_preserves_results_for_example_rules() {
    let dir = testkit::package_path("../../examples/rules");
    let loaded = rules::load(&dir).unwrap();
    let sources: Vec<_> =
        loaded.into_iter().map(|source| RulesetSource { namespace: source.namespace, text: source.text }).collect();
    let mut samples = samples();
    let read = |dir: &Path| {
        let paths = std::fs::read_dir(dir).unwrap().flatten().map(|entry| entry.path());
        paths.filter_map(|path| std::fs::read(path).ok()).filter(|bytes| bytes.len() < 1 << 20)
    };
    samples.extend(read(&dir.join("../samples")).chain(read(Path::new("/usr/bin")).take(150)));
    let (run, pairs, found) = assert_same(sources, &samples);
    assert!(run * 5 < pairs && found > 10, "{run} of {pairs} run, {found} hits");
}

const ATOMS: [&str; 62] = [
    "elf.type == 3",
    "elf.type != 3",
    "elf.type > elf.ET_REL",
    "elf.machine",
    "elf.number_of_sections > 3",
    "elf.ET_EXEC == 2",
    "elf.sections[0].type == 0",
    "elf.sections[1].name == \".interp\"",
    "elf.telfhash() != \"x\"",
    "elf.entry_point < filesize",
    "elf.sh_offset + 64 > filesize",
    "3 - elf.number_of_segments < 3",
    "elf.dynsym_entries == 0",
    "elf.symtab_entries >= 0",
    "for any s in elf.sections : (s.type == 1)",
    "for all s in elf.sections : (s.type >= 0)",
    "for none s in elf.sections : (s.type == 77)",
    "for 1 s in elf.segments : (s.type == 1)",
    "for 0 s in elf.segments : (s.type == 77)",
    "for all d in elf.dynamic : (d.type != 77)",
    "for any s in elf.dynsym : (s.name contains \"a\")",
    "for all i in (0..elf.number_of_sections) : (i >= 0)",
    "for any i in (0..elf.number_of_sections) : (i >= 0)",
    "defined elf.type",
    "elf.import_md5() != \"\"",
    "(elf.type & 1) == 1",
    "pe.is_pe",
    "pe.is_pe == 0",
    "pe.is_pe == 1",
    "pe.is_pe != 1",
    "pe.number_of_sections == 1",
    "pe.number_of_sections != 1",
    "pe.machine == pe.MACHINE_I386",
    "pe.MACHINE_I386 == 0x14c",
    "pe.sections[0].name == \"alpha\"",
    "pe.imports(\"a.dll\", \"b\") == 0",
    "not pe.imports(\"a.dll\")",
    "pe.is_dll() == 0",
    "pe.is_32bit()",
    "pe.is_64bit() == 0",
    "pe.exports(\"x\") == 0",
    "pe.timestamp == 0",
    "pe.characteristics & 2 == 2",
    "pe.linker_version.major == 0",
    "pe.entry_point >= 0",
    "for any s in pe.sections : (s.raw_data_size == 512)",
    "for all s in pe.sections : (s.name == \"alpha\")",
    "for none s in pe.sections : (s.name == \"x\")",
    "pe.section_index(\"alpha\") == 0",
    "pe.rva_to_offset(512) > 0",
    "pe.calculate_checksum() != 3",
    "pe.overlay.size >= 0",
    "pe.locale(3) == 0",
    "pe.number_of_imports == 0",
    "uint32be(0) == 0x7f454c46",
    "uint32(0) == 0x464c457f",
    "uint32be(0) != 0x7f454c46",
    "uint16(0) == 0x5a4d",
    "uint16be(0) == 0x4d5a",
    "0x5a4d == uint16(0)",
    "uint32be(0) > 3",
    "uint8(elf.entry_point) >= 0",
];

fn condition(rng: &mut Rng, earlier: usize, depth: usize) -> String {
    let mut condition = String::new();
    for place in 0..=rng.index(3) {
        if place > 0 {
            condition += rng.pick(&[" and ", " and ", " and ", " or "]);
        }
        condition += rng.pick(&["", "", "", "", "not ", "defined ", "not defined "]);
        match rng.index(10) {
            0 | 1 if depth < 3 => write!(condition, "({})", self::condition(rng, earlier, depth + 1)).unwrap(),
            2 if earlier > 0 => write!(condition, "r{}", rng.index(earlier)).unwrap(),
            3 if earlier > 0 => {
                let quantifier = rng.pick(&["any", "all", "none", "1"]);
                write!(condition, "{quantifier} of (r{}, r{})", rng.index(earlier), rng.index(earlier)).unwrap();
            }
            4 => condition += rng.pick(&["filesize > 100", "$s", "#s > 1", "$s at 0", "true", "filesize >= 0"]),
            _ => condition += rng.pick(&ATOMS),
        }
    }
    condition
}

#[test]
fn prefilter_preserves_results_for_random_conditions() {
    let samples = samples();
    let (mut run, mut pairs, mut found, mut rules, mut rejected) = (0, 0, 0, 0, 0);
    for seed in 0..testkit::budget(8, 60) {
        let mut rng = Rng::new(seed);
        let mut text = "import \"pe\"\nimport \"elf\"\n".to_owned();
        let mut count = 0;
        while count < 12 {
            let modifiers = if rng.index(60) == 0 { "global " } else { rng.pick(&["", "", "", "", "private "]) };
            let rule = format!(
                "{modifiers}rule r{count} {{ strings: $s = \"alpha\" condition: ($s or true) and ({}) }}\n",
                condition(&mut rng, count, 0)
            );
            let extended = format!("{text}{rule}");
            // Skip rules that libyara rejects for a type error.
            if compile(&[Part { name: "", sources: &[source("n", &extended)] }]).is_ok() {
                text = extended;
                count += 1;
            } else {
                rejected += 1;
            }
        }
        let (more_run, more_pairs, more_found) = assert_same(vec![source("n", &text)], &samples);
        (run, pairs, found, rules) = (run + more_run, pairs + more_pairs, found + more_found, rules + count);
    }
    assert!(run * 5 > pairs && run * 10 < pairs * 9, "{run} of {pairs} run");
    assert!(found > rules && rejected < rules * 2, "{found} hits of {rules} rules, {rejected} rejected");
}

#[test]
fn prefilter_preserves_results_for_each_atom() {
    let samples = samples();
    for atom in ATOMS {
        let text = format!(
            "import \"pe\"\nimport \"elf\"\nrule a {{ condition: {atom} }}\nrule b {{ condition: filesize >= 0 and ({atom}) }}\nrule c {{ condition: not ({atom}) }}\nrule d {{ condition: a and b }}"
        );
        assert_same(vec![source("n", &text)], &samples);
    }
}

#[test]
fn reports_compile_failures_for_any_file_type() {
    let part = |name: &str, text: &str| {
        let units = Arc::new(program(&split(vec![source("n", text)]), None).units);
        ProgramPart { name: name.to_owned(), units }
    };
    let good = part("good", "rule r { condition: true }");
    let bad = part("bad", "rule r { condition: nope }");
    let bad_for_elf =
        part("bad for elf", "rule r { condition: true } rule e { condition: uint32be(0) == 0x7f454c46 and nope }");
    let failure = Program::new(vec![good.clone(), bad, bad_for_elf], PrefilterMode::default()).unwrap_err();
    let named: Vec<_> = failure.parts.iter().map(|part| (part.part, &part.name[..])).collect();
    assert_eq!(named, [(1, "bad"), (2, "bad for elf")]);
    assert!(Program::new(vec![good], PrefilterMode::default()).is_ok());
}

#[test]
fn files_without_candidates_skip_libyara() {
    let text = "rule e { condition: uint32be(0) == 0x7f454c46 }";
    let program = loaded(&program(&split(vec![source("n", text)]), None).units, PrefilterMode::default());
    let mut scanner = program.scanner();
    let mut found = 0;
    for bytes in samples() {
        let vars = FileVars::new(b"dir/sample.bin", bytes.len() as u64);
        let prefiltered = scanner.scan_mem(&bytes, &vars, TIMEOUT).unwrap();
        found += prefiltered.len();
        assert_eq!(scanner.last_candidates().len(), prefiltered.len());
        assert_eq!(prefiltered, hits(&crate::compiled(&[source("n", text)]), &bytes));
    }
    assert!(found > 0);
}
