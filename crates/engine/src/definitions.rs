//! Validates the names of user-defined variables.

use std::collections::BTreeSet;

use rules::Definition;

use crate::{EXTERNALS, externals::KNOWN_BAD};

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DefinitionsError {
    #[error("{name} is built in ({description}) and cannot be redefined; choose another name")]
    BuiltIn { name: String, description: &'static str },
    #[error("{name} is defined twice")]
    Duplicate { name: String },
}

/// Rejects built-in and duplicate names. Call this before checking rules with these variables.
///
/// `known_bad` may be defined, because releases up to 0.7 allowed that. The definition then replaces the variable.
pub fn check_definitions(definitions: &[Definition]) -> Result<(), DefinitionsError> {
    let mut seen = BTreeSet::new();
    for name in definitions.iter().map(Definition::name) {
        if let Some(built_in) = EXTERNALS.iter().find(|external| external.name == name)
            && name != KNOWN_BAD
        {
            return Err(DefinitionsError::BuiltIn { name: name.to_owned(), description: built_in.description });
        }
        if !seen.insert(name) {
            return Err(DefinitionsError::Duplicate { name: name.to_owned() });
        }
    }
    Ok(())
}
