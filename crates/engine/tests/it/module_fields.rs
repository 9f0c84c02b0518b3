//! Tests that modules keep every field that a rule reads, directly or through a function.

use std::{fs, process::Command};

use engine::PrefilterMode;

use crate::{describe::put, loaded, matching_rules, ordinals::importer, program_hits, source};

/// Returns a PE file with one import, delayed import, export and resource.
fn pe() -> Vec<u8> {
    let mut file = importer("other.dll", 7);
    put(&mut file, &[(528, 560), (0x160, 600), (0x164, 64), (600, 1), (604, 580), (608, 590), (612, 560), (616, 560)]);
    put(&mut file, &[(0xf8, 700), (0xfc, 40), (712, 580), (716, 1), (720, 1), (724, 1), (728, 740), (732, 744)]);
    put(&mut file, &[(0xd0, 1024), (736, 748), (740, 512), (744, 752), (752, u32::from_le_bytes(*b"Main"))]);
    put(&mut file, &[(0x108, 800), (0x10c, 100), (812, 1 << 16), (816, 10), (820, 1 << 31 | 24), (836, 1 << 16)]);
    put(&mut file, &[(840, 1), (844, 1 << 31 | 48), (860, 1 << 16), (864, 0x409), (868, 72), (872, 512), (876, 4)]);
    file
}

/// Asserts that each condition holds in a program of its own, with libyara alone and with the prefilter.
fn assert_hold(module: &str, file: &[u8], conditions: &[&str]) {
    for condition in conditions {
        let text = format!("import \"{module}\" private rule p {{ condition: {condition} }} rule r {{ condition: p }}");
        assert_eq!(matching_rules(&text, file).len(), 1, "libyara alone: {condition}");
        let units = rules::program(&rules::split(vec![source("n", &text)]), None).units;
        assert_eq!(program_hits(&loaded(&units, PrefilterMode::Strict), file).len(), 1, "{condition}");
    }
}

#[test]
fn pe_lists_stay_for_the_rules_and_functions_that_read_them() {
    let conditions = [
        "pe.machine == pe.MACHINE_I386 or pe.machine == pe . /* a. */\n MACHINE_AMD64",
        "pe.number_of_imports + pe.number_of_delayed_imports + pe.number_of_exports + pe.number_of_resources == 4",
        "pe.imports(\"other.dll\", 7) and pe.imports(pe.IMPORT_DELAYED, \"other.dll\", 7)",
        "pe.import_details[0].functions[0].ordinal == 7",
        "pe.import_rva(\"other.dll\", 7) == 560",
        "pe.delayed_import_details[0].library_name == \"other.dll\"",
        "pe.delayed_import_rva(\"other.dll\", 7) == 560",
        "for any export in pe.export_details : (export.name == \"Main\")",
        "pe.exports(\"Main\")",
        "pe.exports_index(/Ma.n/) == 0",
        "pe.resources[0].length == 4",
        "pe.locale(0x409)",
        "pe.language(9)",
    ];
    assert_hold("pe", &pe(), &conditions);
}

#[test]
fn elf_symbols_stay_for_the_rules_that_read_them() {
    let conditions = [
        "elf.dynsym_entries > 1 and elf.symtab_entries > 9 and defined elf.import_md5()",
        "for any symbol in elf.dynsym : (symbol.name == \"malloc\" and symbol.bind == elf.STB_GLOBAL)",
        "defined elf.symtab[1].size",
    ];
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("a.c"), "#include <stdlib.h>\nint main(int n, char **v) { *v = malloc(n); }").unwrap();
    assert!(Command::new("cc").arg("a.c").current_dir(&dir).status().unwrap().success());
    assert_hold("elf", &fs::read(dir.path().join("a.out")).unwrap(), &conditions);
}

#[test]
fn shared_program_keeps_a_list_whenever_its_reader_is_a_candidate() {
    let text = r#"import "pe"
        rule reads { strings: $a = "needle" condition: $a and pe.resources[0].length == 4 }
        rule counts { condition: pe.number_of_resources == 1 }"#;
    let program = loaded(&rules::program(&rules::split(vec![source("n", text)]), None).units, PrefilterMode::Strict);
    let hits = ["needle", "", "needle"].map(|end| program_hits(&program, &[&pe(), end.as_bytes()].concat()).len());
    assert_eq!(hits, [2, 1, 2]);
}

#[test]
fn shared_program_loads_each_module_whenever_its_reader_is_a_candidate() {
    let conditions =
        ["pe.is_pe", "elf.ET_EXEC == 2", "dotnet.is_dotnet == 0", "macho.MH_EXECUTE == 2", "dex.ACC_PUBLIC == 1"];
    let rule = |condition: &str| {
        let (name, _) = condition.split_once('.').unwrap();
        format!("import \"{name}\" rule r_{name} {{ strings: $a = \"{condition}\" condition: $a and {condition} }}\n")
    };
    let units = rules::program(&rules::split(vec![source("n", &conditions.map(rule).concat())]), None).units;
    let program = loaded(&units, PrefilterMode::Strict);
    let hits = |end: &str| program_hits(&program, &[&pe(), end.as_bytes()].concat()).len();
    assert_eq!((hits(&conditions.concat()), conditions.map(hits)), (5, [1; 5]));
}
