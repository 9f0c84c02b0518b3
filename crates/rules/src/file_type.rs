//! Infers from a rule's condition whether the rule can match only ELF files, only files that start with `MZ`, or only
//! those two kinds.
//!
//! An expression requires a file type if it is false or undefined for all other files. An `and` allows the types that
//! all of its operands allow, and an `or` allows those that any operand allows. `not` and `defined` can turn false or
//! undefined into true, so they allow every type, as do unrecognised forms.
//!
//! Based on libyara 4.5.5:
//!
//! - `exec.c`: operators and calls with an undefined operand are undefined, and an empty loop is always false.
//! - `modules/elf/elf.c`, `modules/pe/pe.c`: the fields that are undefined or empty for other file types.
//!
//! Module constants are always defined, and `pe.is_pe` is 0 for other file types.
//!
//! YARA-X's modules imply no file type, because some of their functions are defined for every file.

use types::{Engine, FileTypeConstraint};
use yara_x_parser::cst::SyntaxKind;

use crate::syntax::Word;

/// The modules and rules that a condition may refer to.
pub(crate) struct Scope<'k> {
    pub(crate) engine: Engine,
    /// Returns whether a module is imported before the rule.
    pub(crate) imported: &'k dyn Fn(&str) -> bool,
    /// Returns the file types that the named earlier rule can match.
    pub(crate) rule: &'k dyn Fn(&str) -> FileTypeConstraint,
    /// Looks up the earlier rules whose names start with the given prefix. Returns the file types that each can match.
    pub(crate) rules: &'k dyn Fn(&str) -> Vec<FileTypeConstraint>,
}

/// Returns the file types that a condition can match, ignoring global rules.
pub(crate) fn analyze_condition(condition: &[Word<'_>], scope: &Scope<'_>) -> FileTypeConstraint {
    let analyze_chain = |chain: &[Word<'_>]| {
        let operands = split_at(chain, SyntaxKind::AND_KW).into_iter();
        operands.map(|operand| analyze_operand(operand, scope)).fold(FileTypeConstraint::Any, FileTypeConstraint::and)
    };
    let chains = split_at(condition, SyntaxKind::OR_KW).into_iter();
    chains.map(analyze_chain).reduce(FileTypeConstraint::or).unwrap_or_default()
}

/// Splits `words` at each `operator` outside brackets.
pub(crate) fn split_at<'o, 'a>(words: &'o [Word<'a>], operator: SyntaxKind) -> Vec<&'o [Word<'a>]> {
    let mut depth = 0_usize;
    let operands = words.split(|word| {
        match word.kind {
            SyntaxKind::L_PAREN | SyntaxKind::L_BRACKET => depth += 1,
            SyntaxKind::R_PAREN | SyntaxKind::R_BRACKET => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0 && word.kind == operator
    });
    operands.collect()
}

/// Strips the outer parentheses, if one pair encloses all of `words`.
pub(crate) fn strip_parentheses<'o, 'a>(words: &'o [Word<'a>]) -> Option<&'o [Word<'a>]> {
    let [first, inside @ .., last] = words else { return None };
    if first.kind != SyntaxKind::L_PAREN || last.kind != SyntaxKind::R_PAREN {
        return None;
    }
    let mut depth = 0_usize;
    for word in inside {
        match word.kind {
            SyntaxKind::L_PAREN => depth += 1,
            SyntaxKind::R_PAREN => depth = depth.checked_sub(1)?,
            _ => {}
        }
    }
    Some(inside)
}

fn analyze_operand(operand: &[Word<'_>], scope: &Scope<'_>) -> FileTypeConstraint {
    if let Some(inside) = strip_parentheses(operand) {
        return analyze_condition(inside, scope);
    }
    if let [name] = operand
        && name.kind == SyntaxKind::IDENT
    {
        return (scope.rule)(name.text);
    }
    analyze_magic_number(operand).and(analyze_rule_set(operand, scope)).and(analyze_modules(operand, scope))
}

/// Returns the file types that a rule set such as `any of (rule, prefix*)` can match. At least one rule in the set must
/// match.
fn analyze_rule_set(operand: &[Word<'_>], scope: &Scope<'_>) -> FileTypeConstraint {
    let [quantifier, of, set @ ..] = operand else { return FileTypeConstraint::Any };
    let needs_one = match quantifier.kind {
        SyntaxKind::ANY_KW | SyntaxKind::ALL_KW => true,
        SyntaxKind::INTEGER_LIT => number(quantifier.text).is_some_and(|count| count > 0),
        _ => false,
    };
    let (true, SyntaxKind::OF_KW, Some(members)) = (needs_one, of.kind, strip_parentheses(set)) else {
        return FileTypeConstraint::Any;
    };
    let mut constraints: Vec<FileTypeConstraint> = Vec::new();
    for member in split_at(members, SyntaxKind::COMMA) {
        match member {
            [name] if name.kind == SyntaxKind::IDENT => constraints.push((scope.rule)(name.text)),
            [prefix, star] if prefix.kind == SyntaxKind::IDENT && star.kind == SyntaxKind::ASTERISK => {
                constraints.extend((scope.rules)(prefix.text));
            }
            _ => return FileTypeConstraint::Any,
        }
    }
    constraints.into_iter().reduce(FileTypeConstraint::or).unwrap_or_default()
}

/// Returns whether `name` is a YARA module whose use can restrict a rule to one file type.
pub(crate) fn is_module(name: &str) -> bool {
    name == ELF.name || name == PE.name
}

fn analyze_modules(operand: &[Word<'_>], scope: &Scope<'_>) -> FileTypeConstraint {
    [(&ELF, FileTypeConstraint::Elf), (&PE, FileTypeConstraint::Pe)]
        .into_iter()
        .filter(|(module, _)| scope.engine == Engine::Libyara && (scope.imported)(module.name))
        .find(|(module, _)| {
            module.is_flag(operand) || module.makes_undefined(operand) || module.makes_loop_empty(operand)
        })
        .map_or(FileTypeConstraint::Any, |(_, constraint)| constraint)
}

/// Handles magic number tests such as `uint32(0) == 0x464c457f`, in either operand order.
fn analyze_magic_number(operand: &[Word<'_>]) -> FileTypeConstraint {
    let texts: Vec<_> = operand.iter().map(|word| word.text).collect();
    let (reader, offset, value) = match texts[..] {
        [reader, "(", offset, ")", "==", value] | [value, "==", reader, "(", offset, ")"] => (reader, offset, value),
        _ => return FileTypeConstraint::Any,
    };
    match (reader, number(offset), number(value)) {
        ("uint32" | "int32", Some(0), Some(0x464c_457f)) => FileTypeConstraint::Elf,
        ("uint32be" | "int32be", Some(0), Some(0x7f45_4c46)) => FileTypeConstraint::Elf,
        ("uint16" | "int16", Some(0), Some(0x5a4d)) | ("uint16be" | "int16be", Some(0), Some(0x4d5a)) => {
            FileTypeConstraint::Pe
        }
        _ => FileTypeConstraint::Any,
    }
}

pub(crate) fn number(text: &str) -> Option<u32> {
    match text.strip_prefix("0x") {
        Some(digits) => u32::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    }
}

/// Describes how a YARA module's fields behave on files of the wrong type, such as `pe` on a file that is not a PE.
struct Module {
    name: &'static str,
    /// Fields that are 0 instead of undefined if the module does not recognise the file.
    flags: &'static [&'static str],
    values: &'static [&'static str],
    functions: &'static [&'static str],
    /// Arrays that are empty if the module does not recognise the file. Indexing an empty array gives undefined.
    arrays: &'static [&'static str],
}

const ELF: Module = Module {
    name: "elf",
    flags: &[],
    values: &[
        "type",
        "machine",
        "entry_point",
        "number_of_sections",
        "sh_offset",
        "sh_entry_size",
        "number_of_segments",
        "ph_offset",
        "ph_entry_size",
        "dynamic_section_entries",
        "symtab_entries",
        "dynsym_entries",
    ],
    functions: &["telfhash", "import_md5"],
    arrays: &["sections", "segments", "dynamic", "symtab", "dynsym"],
};

const PE: Module = Module {
    name: "pe",
    flags: &["is_pe"],
    values: &[
        "machine",
        "number_of_sections",
        "timestamp",
        "pointer_to_symbol_table",
        "number_of_symbols",
        "size_of_optional_header",
        "characteristics",
        "entry_point",
        "entry_point_raw",
        "image_base",
        "number_of_rva_and_sizes",
        "number_of_version_infos",
        "opthdr_magic",
        "size_of_code",
        "size_of_initialized_data",
        "size_of_uninitialized_data",
        "base_of_code",
        "base_of_data",
        "section_alignment",
        "file_alignment",
        "linker_version",
        "os_version",
        "image_version",
        "subsystem_version",
        "size_of_image",
        "size_of_headers",
        "checksum",
        "subsystem",
        "dll_characteristics",
        "number_of_imports",
        "number_of_imported_functions",
        "number_of_delayed_imports",
        "number_of_exports",
        "dll_name",
        "export_timestamp",
        "resource_timestamp",
        "number_of_resources",
        "pdb_path",
        "overlay",
    ],
    functions: &[
        "imports",
        "exports",
        "exports_index",
        "import_rva",
        "delayed_import_rva",
        "imphash",
        "section_index",
        "is_dll",
        "is_32bit",
        "is_64bit",
        "locale",
        "language",
        "calculate_checksum",
        "rva_to_offset",
    ],
    arrays: &[
        "sections",
        "data_directories",
        "resources",
        "import_details",
        "export_details",
        "version_info",
        "version_info_list",
        "signatures",
    ],
};

impl Module {
    /// Returns whether the operand is a flag such as `pe.is_pe`, alone or compared with 1.
    fn is_flag(&self, operand: &[Word<'_>]) -> bool {
        let texts: Vec<_> = operand.iter().map(|word| word.text).collect();
        match texts[..] {
            [name, ".", flag] | [name, ".", flag, "==", "1"] => name == self.name && self.flags.contains(&flag),
            _ => false,
        }
    }

    /// Returns whether the operand is undefined for every file that this module does not recognise.
    ///
    /// This holds if the operand uses a module field that is undefined for such files, and all of its operators
    /// propagate undefined values.
    fn makes_undefined(&self, operand: &[Word<'_>]) -> bool {
        operand.iter().all(propagates_undefined)
            && outside_arguments(operand).into_iter().any(|at| self.is_undefined(&operand[at..]))
    }

    fn is_undefined(&self, words: &[Word<'_>]) -> bool {
        let [name, dot, field, after @ ..] = words else { return false };
        let called_or_indexed = after.first().map(|word| word.kind);
        let listed = match called_or_indexed {
            Some(SyntaxKind::L_PAREN) => self.functions,
            Some(SyntaxKind::L_BRACKET) => self.arrays,
            _ => self.values,
        };
        name.text == self.name && dot.kind == SyntaxKind::DOT && listed.contains(&field.text)
    }

    /// Returns whether the operand loops over an array that is empty unless this module recognises the file, as in
    /// `for any section in elf.sections : ( .. )`. Detects only loops whose quantifier is a keyword or an integer
    /// literal.
    fn makes_loop_empty(&self, operand: &[Word<'_>]) -> bool {
        let [first, quantifier, variable, within, name, dot, array, colon, body @ ..] = operand else { return false };
        first.kind == SyntaxKind::FOR_KW
            && matches!(
                quantifier.kind,
                SyntaxKind::ANY_KW | SyntaxKind::ALL_KW | SyntaxKind::NONE_KW | SyntaxKind::INTEGER_LIT
            )
            && variable.kind == SyntaxKind::IDENT
            && within.kind == SyntaxKind::IN_KW
            && name.text == self.name
            && dot.kind == SyntaxKind::DOT
            && self.arrays.contains(&array.text)
            && colon.kind == SyntaxKind::COLON
            && strip_parentheses(body).is_some()
    }
}

pub(crate) fn propagates_undefined(word: &Word<'_>) -> bool {
    let operand = matches!(
        word.kind,
        SyntaxKind::IDENT
            | SyntaxKind::INTEGER_LIT
            | SyntaxKind::FLOAT_LIT
            | SyntaxKind::STRING_LIT
            | SyntaxKind::FILESIZE_KW
            | SyntaxKind::REGEXP
    );
    operand
        || [
            "(",
            ")",
            "[",
            "]",
            ",",
            ".",
            "==",
            "!=",
            "<",
            ">",
            "<=",
            ">=",
            "+",
            "-",
            "*",
            "\\",
            "%",
            "&",
            "|",
            "^",
            "~",
            "<<",
            ">>",
            "contains",
            "icontains",
            "startswith",
            "istartswith",
            "endswith",
            "iendswith",
            "iequals",
            "matches",
        ]
        .contains(&word.text)
}

/// Returns the positions of the identifiers in `operand`. Skips identifiers that follow a dot, and those inside call
/// arguments or index brackets.
fn outside_arguments(operand: &[Word<'_>]) -> Vec<usize> {
    let mut positions = Vec::new();
    let mut previous = None;
    // For each open bracket, whether it encloses arguments or an index.
    let mut open: Vec<bool> = Vec::new();
    for (at, word) in operand.iter().enumerate() {
        match word.kind {
            SyntaxKind::L_PAREN => open.push(previous == Some(SyntaxKind::IDENT)),
            SyntaxKind::L_BRACKET => open.push(true),
            SyntaxKind::R_PAREN | SyntaxKind::R_BRACKET => {
                open.pop();
            }
            SyntaxKind::IDENT if previous != Some(SyntaxKind::DOT) && !open.contains(&true) => positions.push(at),
            _ => {}
        }
        previous = Some(word.kind);
    }
    positions
}
