//! The access ledger: removed users, last roles, revocations and used logins.
//!
//! The ledger is a set of facts that merge by "newest wins", so they can be copied in any order and any number of
//! times. It belongs to the cluster, not to a tenant, and every cell of a site holds all of it. Copying it between
//! cells and to object storage is handled elsewhere.

mod fact;
mod ledger;
mod subject;

use serde::{Deserialize, Serialize};

pub(crate) use fact::FactKey;
pub use fact::{Fact, FactKind};
pub use ledger::Ledger;
pub use subject::{EXACT_SUBJECT_FORMAT, exact_name, exact_subject, user_key};

/// The log format that introduced the access ledger.
pub const ACCESS_FORMAT: u32 = 12;

/// A change to the access ledger. Every command also drops the expired facts, and ignores those that it contains.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessCommand {
    /// Merges facts into the ledger. The ledger has no size limit, so that a revocation is never rejected.
    Merge { facts: Vec<Fact> },
    /// Adds a fact, unless the ledger has one with the same kind, tenant and subject.
    ClaimLink { fact: Fact },
    /// Records that the revocations from before the ledger have been merged into it.
    MarkImported,
}

impl AccessCommand {
    /// Checks the sizes of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        self.facts().iter().try_for_each(Fact::check)
    }

    fn facts(&self) -> &[Fact] {
        match self {
            Self::Merge { facts } => facts,
            Self::ClaimLink { fact } => std::slice::from_ref(fact),
            Self::MarkImported => &[],
        }
    }
}
