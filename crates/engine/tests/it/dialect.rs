//! Tests the errors for rules that are written for YARA-X.

use engine::check;
use rules::{LoadedSource, Problem, Severity};

use crate::source;

fn errors(text: &str) -> Vec<Problem> {
    let problems = check(&[LoadedSource::from_source(&source("n", text))]).unwrap_err();
    problems.into_iter().filter(|problem| problem.severity == Severity::Error).collect()
}

/// YARA-X 1.23 compiles each of these.
#[test]
fn a_feature_of_yara_x_gets_one_error_that_names_it() {
    for (module, body, what) in [
        ("pe", "condition: with size = filesize :\n ( size > 1 and\n size < 9 )", "the `with` statement"),
        ("lnk", "condition: lnk.is_lnk", "the module \"lnk\""),
        ("crx", "condition: crx.is_crx", "the module \"crx\""),
        ("macho", "condition: macho.has_entitlement(\"x\")", "\"has_entitlement\" of the module macho"),
        ("elf", "condition: elf.osabi == 0", "\"osabi\" of the module elf"),
        ("dex", "condition: dex.is_dex", "\"is_dex\" of the module dex"),
        ("pe", "condition: pe.sections.len() > 1", "the method len()"),
        ("pe", "condition: float32(0) > 1.5", "the function float32"),
        ("pe", "condition: filesize > 1_000", "an underscore in a number"),
        ("pe", "meta: version = 1.5 condition: true", "a floating-point number in metadata"),
        ("pe", "meta: about = \"\"\"two\nlines\"\"\" condition: true", "a string in triple quotes"),
        ("pe", "strings: $a = { 41 42 [0x10] 43 44 } condition: $a", "a hexadecimal or octal jump length"),
        ("pe", "strings: $a = /ab(?:cd)e/ condition: $a", "`(?` in a regular expression"),
        ("pe", "strings: $a = \"abcd\" condition: 1 of ($a, filesize > 3)", "`of` over boolean expressions"),
        ("pe", "strings: $a = \"abcd\" condition: for 50% of them : ( $ )", "a percentage in a `for` loop"),
    ] {
        let found = errors(&format!("import \"{module}\"\nrule r {{\n{body}\n}}\nrule good {{ condition: true }}"));
        let messages: Vec<_> = found.iter().map(|problem| problem.message.as_str()).collect();
        assert_eq!(messages, [format!("{what} is only available in YARA-X; Dragnet's engine is libyara")], "{body}");
    }
}

#[test]
fn other_errors_do_not_mention_yara_x() {
    for text in [
        "import \"lkn\" rule r { condition: true }",
        "import \"pe\" rule r { condition: pe.has_entitlement(\"x\") }",
        "rule with { condition: true } rule r { condition: with and nope }",
        "rule r { meta: about = \"with x = 1_000\" strings: $a = \"abcd\" xor(0x01-0x20) condition: $a and nope }",
        "rule r { strings: $a = /ab\\(?:cd)e/ condition: $a }",
        "rule r { strings: $a = \"abcd\" condition: any of ($a*) and for any of ($a) : ( $ at 1.5 ) }",
    ] {
        let found = errors(text);
        assert!(found.iter().all(|problem| !problem.message.contains("YARA-X")), "{text}: {found:#?}");
    }
}
