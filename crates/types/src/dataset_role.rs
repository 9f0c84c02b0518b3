//! The roles of a corpus's datasets, and the syntax that declares them.

use std::{collections::BTreeMap, fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Name, NameError};

/// The meaning of being listed in a dataset: `good` sets `known_good` for the file, and `bad` sets `known_bad`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum DatasetRole {
    Good,
    Bad,
}

/// The role of each dataset that has one.
pub type DatasetRoles = BTreeMap<Name, DatasetRole>;

impl fmt::Display for DatasetRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Good => "good",
            Self::Bad => "bad",
        })
    }
}

/// A dataset of a corpus as users write it: `NAME`, `NAME:good` or `NAME:bad`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DatasetDeclaration {
    pub name: Name,
    pub role: Option<DatasetRole>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DatasetDeclarationError {
    #[error(transparent)]
    Name(#[from] NameError),
    #[error("{role:?} is not a dataset's role; write {name}:good, {name}:bad or only {name}")]
    Role { name: Name, role: String },
}

impl DatasetDeclaration {
    /// Returns the names in their order, and the roles.
    pub fn split(declarations: &[Self]) -> (Vec<Name>, DatasetRoles) {
        let names = declarations.iter().map(|declaration| declaration.name.clone()).collect();
        let roles = declarations.iter().filter_map(|Self { name, role }| Some((name.clone(), (*role)?))).collect();
        (names, roles)
    }

    /// The inverse of [`Self::split`].
    pub fn join(names: &[Name], roles: &DatasetRoles) -> Vec<Self> {
        names.iter().map(|name| Self { name: name.clone(), role: roles.get(name).copied() }).collect()
    }
}

impl FromStr for DatasetDeclaration {
    type Err = DatasetDeclarationError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let Some((name, role)) = text.split_once(':') else { return Ok(Self { name: text.parse()?, role: None }) };
        let name = name.parse()?;
        let role = match role {
            "good" => DatasetRole::Good,
            "bad" => DatasetRole::Bad,
            other => return Err(DatasetDeclarationError::Role { name, role: other.chars().take(80).collect() }),
        };
        Ok(Self { name, role: Some(role) })
    }
}

impl fmt::Display for DatasetDeclaration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.role {
            Some(role) => write!(f, "{}:{role}", self.name),
            None => write!(f, "{}", self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_keep_their_order_and_roles() {
        let texts = ["nsrl:good", "packages", "bazaar:bad"];
        let (names, roles) = DatasetDeclaration::split(&texts.map(|text| text.parse().unwrap()));
        assert_eq!(names.iter().map(Name::as_str).collect::<Vec<_>>(), ["nsrl", "packages", "bazaar"]);
        assert_eq!(roles, [(names[0].clone(), DatasetRole::Good), (names[2].clone(), DatasetRole::Bad)].into());
        assert_eq!(DatasetDeclaration::join(&names, &roles).iter().map(ToString::to_string).collect::<Vec<_>>(), texts);
    }

    #[test]
    fn unknown_role_is_rejected_with_the_valid_forms() {
        let error = "nsrl:known".parse::<DatasetDeclaration>().unwrap_err().to_string();
        assert_eq!(error, r#""known" is not a dataset's role; write nsrl:good, nsrl:bad or only nsrl"#);
        assert!(matches!(":good".parse::<DatasetDeclaration>(), Err(DatasetDeclarationError::Name(_))));
    }
}
