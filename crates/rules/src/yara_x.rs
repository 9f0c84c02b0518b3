//! Recognises features that only YARA-X supports. libyara's errors for these features could otherwise be mistaken for
//! typos.
//!
//! The lists in this module are the differences between YARA-X 1.25 and libyara 4.5.5. The lists are used only to
//! explain libyara's errors, never to reject a rule.

use std::ops::Range;

use crate::{
    lexer::{Kind, Lexeme, Lexer, TRIPLE_QUOTE},
    mentions,
};

const MODULES: &str = "crx lnk msi olecf vba vt zip";

const FUNCTIONS: &str = "float32 float32be float64 float64be int64 int64be uint64 uint64be";

/// Fields, functions and constants that only YARA-X has, in modules that both engines support. A trailing `*` matches
/// any suffix.
const FIELDS: [(&str, &str); 4] = [
    (
        "pe",
        "MACHINE_ARM64EC MACHINE_ARM64X MACHINE_LOONGARCH* MACHINE_R3000BE MACHINE_RISCV* more_info offset_to_rva \
         times tools",
    ),
    (
        "elf",
        "DT_ADDRRNG* DT_FLAGS_1 DT_HIOS DT_HIPROC DT_LOOS DT_LOPROC DT_RELACOUNT DT_RELCOUNT DT_VALRNG* DT_VER* \
         EM_ARC_COMPACT EM_BPF EM_IAMCU EM_LOONGARCH EM_MCORE EM_PARISC EM_RCE EM_S370 EM_S390 EM_SH EM_SPARC32PLUS \
         EM_SPARCV9 ET_HIPROC ET_LOPROC OSABI_* PT_GNU_PROPERTY PT_GNU_RELRO SHF_COMPRESSED SHF_GROUP SHF_INFO_LINK \
         SHF_LINK_ORDER SHF_MERGE SHF_OS_NONCONFORMING SHF_STRINGS SHF_TLS SHT_FINI_ARRAY SHT_INIT_ARRAY STV_* osabi \
         visibility",
    ),
    (
        "macho",
        "IPHONEOS MACOSX TVOS WATCHOS build_version certificates code_signature_data dyld_info dylib_hash dylibs \
         dynamic_linker dysymtab entitlement_hash entitlements export_hash exports filesize has_dylib has_entitlement \
         has_export has_import has_rpath import_hash imports linker_options min_version rpaths source_version symhash \
         symtab uuid",
    ),
    (
        "dex",
        "TYPE_HIDDENAPI_CLASS_DATA_ITEM checksum class container_size contains_class contains_method contains_string \
         data_off fields has_string header_offset is_dex items link_off methods parameters parameters_count protos \
         return_type shorty signature source_file strings superclass types version",
    ),
];

/// A use of a feature that only YARA-X supports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct YaraXFeature {
    /// A noun phrase, such as `the module "lnk"`.
    pub description: String,
    /// Byte range in the statement.
    pub span: Range<usize>,
}

/// Returns the YARA-X-only feature in `statement` that caused libyara's `error`, if any.
pub fn yara_x_feature(statement: &str, error: &str) -> Option<YaraXFeature> {
    let tokens: Vec<_> = Lexer::new(statement).collect();
    let named = error.split('"').nth(1).unwrap_or_default();
    let found = |description: String, at: usize| YaraXFeature { description, span: tokens[at].range.clone() };
    let text = |at: usize| tokens.get(at).map_or("", |token| &statement[token.range.clone()]);
    let find = |predicate: &dyn Fn(usize) -> bool| (0..tokens.len()).find(|at| predicate(*at));
    if error.starts_with("unknown module") && is_listed(MODULES, named) {
        return Some(found(format!("the module {named:?}"), find(&|at| tokens[at].kind == Kind::Quoted)?));
    }
    if error.starts_with("undefined identifier") && is_listed(FUNCTIONS, named) {
        return Some(found(format!("the function {named}"), find(&|at| text(at) == named)?));
    }
    if let Some((module, _)) = FIELDS.iter().find(|(module, fields)| {
        error.starts_with("invalid field name") && is_listed(fields, named) && mentions(statement, &[*module])
    }) {
        let at = find(&|at| at > 0 && text(at - 1) == "." && text(at) == named)?;
        return Some(found(format!("{named:?} of the module {module}"), at));
    }
    let mut section = "";
    (0..tokens.len()).find_map(|at| {
        if matches!(text(at), "meta" | "strings" | "condition") && text(at + 1) == ":" {
            section = text(at);
        }
        syntax(statement, section, &tokens[at..]).map(|what| found(what.to_owned(), at))
    })
}

/// Describes the syntax at the start of `tokens`, if YARA-X accepts it and libyara does not.
fn syntax(statement: &str, section: &str, tokens: &[Lexeme]) -> Option<&'static str> {
    let text = |at: usize| tokens.get(at).map_or("", |token| &statement[token.range.clone()]);
    let is_number = |at: usize| text(at).starts_with(|first: char| first.is_ascii_digit());
    let is_word = |at: usize| tokens.get(at).is_some_and(|token| token.kind == Kind::Word);
    Some(match (section, text(0)) {
        (_, quoted) if quoted.starts_with(TRIPLE_QUOTE) => "a string in triple quotes",
        (_, regex) if regex.starts_with('/') && has_special_group(regex) => "`(?` in a regular expression",
        ("meta", _) if is_number(0) && text(1) == "." && is_number(2) => "a floating-point number in metadata",
        ("meta" | "condition", number) if is_number(0) && number.contains('_') => "an underscore in a number",
        ("strings", "[" | "-") if (text(1).starts_with("0x") || text(1).starts_with("0o")) && is_jump_end(text(2)) => {
            "a hexadecimal or octal jump length"
        }
        ("condition", "with") if is_word(1) && text(2) == "=" => "the `with` statement",
        ("condition", "len") if text(1) == "(" && text(2) == ")" => "the method len()",
        ("condition", "for") if text(2) == "%" && (text(3) == "of" || text(4) == "in") => {
            "a percentage in a `for` loop"
        }
        ("condition", "of") if text(1) == "(" && has_expression(statement, &tokens[2..]) => {
            "`of` over boolean expressions"
        }
        _ => return None,
    })
}

fn has_special_group(regex: &str) -> bool {
    let unescaped = regex.replace("\\(", "");
    ["(?:", "(?i", "(?s", "(?m", "(?P<"].iter().any(|group| unescaped.contains(group))
}

/// Returns whether `token` can follow a number in a jump, such as `[2-4]` in a hex pattern.
///
/// This distinguishes jumps from XOR key ranges. Both engines accept hexadecimal XOR keys, but only YARA-X accepts
/// hexadecimal jumps.
fn is_jump_end(token: &str) -> bool {
    matches!(token, "]" | "-")
}

/// Returns whether an `of` set holds boolean expressions, as in `any of ($a and $b, true)`, which only YARA-X accepts.
/// `tokens` must start at the set's first member.
fn has_expression(statement: &str, tokens: &[Lexeme]) -> bool {
    const OPERATORS: &str = "true false and or not at in defined contains matches = < > ! .";
    let tokens = tokens.iter().map(|token| &statement[token.range.clone()]);
    tokens
        .take_while(|token| !matches!(*token, ")" | ":" | "of"))
        .any(|token| token == "(" || is_listed(OPERATORS, token))
}

fn is_listed(list: &str, name: &str) -> bool {
    let matches = |entry: &str| entry.strip_suffix('*').map_or(entry == name, |prefix| name.starts_with(prefix));
    list.split_ascii_whitespace().any(matches)
}
