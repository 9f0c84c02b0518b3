//! Compiles several rulesets into one YARA-X program.

use ::yara_x::{Compiler, Rules, errors::CompileError};
use rules::{DefinedValue, Definition};

use super::Compiled;
use crate::{
    Part,
    compile::namespace,
    externals::{ExternalKind, aliased_variables, with_aliases},
    lazy_externals::LazyExternals,
};

/// A rule that makes YARA-X search for patterns in every file.
///
/// YARA-X searches only when a condition needs the result. The matches reported for `filesize > 0 or $a` would
/// otherwise depend on the other rules in the program. The pattern is anchored, so it adds no work to the search.
const FORCE_SEARCH: &str = r#"private rule force_search { strings: $a = "anchored" condition: $a at 1 }"#;

/// A rule with enough atoms to make YARA-X use Aho-Corasick. Its arbitrary bytes are rare in files.
const PADDING: &str = r#"private rule padding { strings: $a = "\x9d\x1f\xe3\x47\xb2\x68" xor(1-65) condition: $a }"#;

/// Compiles parts into one program, with the same namespaces as [`crate::compile()`]. For `is_padded`, see
/// [`super::Placement::Padded`].
pub(crate) fn compile(parts: &[Part<'_>], is_padded: bool) -> Result<Compiled, String> {
    let mut compiler = new_compiler(aliased_variables(), &[])?;
    compiler.switch_all_warnings(false);
    let sources = || parts.iter().flat_map(|part| part.sources);
    if sources().any(|source| source.text.contains("strings")) {
        compiler.add_source(FORCE_SEARCH).map_err(|error| describe(&error, FORCE_SEARCH))?;
    }
    if is_padded {
        compiler.add_source(PADDING).map_err(|error| describe(&error, PADDING))?;
    }
    let mut lazy_externals = LazyExternals::default();
    for (index, part) in parts.iter().enumerate() {
        for source in part.sources {
            let aliased = with_aliases(&source.text);
            let text: &str = match &aliased {
                Some(aliased) => {
                    lazy_externals.add(&aliased.names);
                    &aliased.text
                }
                None => &source.text,
            };
            compiler
                .new_namespace(&namespace(index, source))
                .add_source(text)
                .map_err(|error| format!("{}: {}", source.namespace, describe(&error, text)))?;
        }
    }
    Ok(Compiled::new(compiler.build(), lazy_externals, sources().map(|source| source.text.len()).sum()))
}

/// Loads the serialized result of [`compile`] for the same parts.
pub(crate) fn load(parts: &[Part<'_>], bytes: &[u8]) -> Option<Compiled> {
    let texts = || parts.iter().flat_map(|part| part.sources).map(|source| source.text.as_str());
    let mut lazy_externals = LazyExternals::default();
    texts().filter_map(with_aliases).for_each(|aliased| lazy_externals.add(&aliased.names));
    Some(Compiled::new(Rules::deserialize(bytes).ok()?, lazy_externals, texts().map(str::len).sum()))
}

/// Creates a compiler that reads no files and knows the given built-in variables and definitions.
pub(crate) fn new_compiler(
    variables: impl IntoIterator<Item = (&'static str, ExternalKind)>,
    definitions: &[Definition],
) -> Result<Compiler<'static>, String> {
    let mut compiler = Compiler::new();
    compiler.enable_includes(false).relaxed_re_syntax(true);
    for (name, kind) in variables {
        let defined = match kind {
            ExternalKind::Text => compiler.define_global(name, ""),
            ExternalKind::Integer => compiler.define_global(name, 0_i64),
            ExternalKind::Boolean => compiler.define_global(name, false),
        };
        defined.map_err(|error| format!("failed to initialize YARA-X: {error}"))?;
    }
    for definition in definitions {
        let defined = match definition.value() {
            DefinedValue::Text(text) => compiler.define_global(definition.name(), text.as_str()),
            DefinedValue::Integer(number) => compiler.define_global(definition.name(), *number),
            DefinedValue::Float(number) => compiler.define_global(definition.name(), *number),
            DefinedValue::Boolean(value) => compiler.define_global(definition.name(), *value),
        };
        defined.map_err(|error| format!("failed to define the variable {}: {error}", definition.name()))?;
    }
    Ok(compiler)
}

/// Formats an error in `text` as one line.
fn describe(error: &CompileError, text: &str) -> String {
    let start = error.labels().next().map_or(0, |label| label.span().start());
    let line = 1 + text.bytes().take(start).filter(|byte| *byte == b'\n').count();
    format!("line {line}: {}", error.title())
}
