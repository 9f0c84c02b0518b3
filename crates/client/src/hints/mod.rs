//! Explains an empty result that is caused by a value in the search, so that a mistake does not look like an absence.
//!
//! Callers ask only after a search has found nothing. Hints therefore never delay a result, and change no matching.

mod form;
mod names;

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use serde::Serialize;
use tokio::time::timeout;
use types::{Name, Timestamp};
use utoipa::ToSchema;

pub use self::form::hash_problem;
use crate::{
    Cluster,
    findings::{Glob, RuleCatalog},
};

/// Maximum time for checking that names exist. Names that are not checked by then get no hint.
const TIMEOUT: Duration = Duration::from_secs(3);

/// A value in a search, with the way in which it is compared.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Term {
    Rule(Glob),
    Tag(String),
    Ruleset(String),
    Corpus(String),
    Host(String),
    Assignee(String),
    /// The first hex digits of a SHA-256.
    Sha256Prefix(String),
    /// Text that must equal a SHA-256 in lowercase.
    Sha256(String),
    /// Text that must equal a finding's ID in lowercase.
    FindingId(String),
    /// A file's MD5, SHA-1 or SHA-256.
    Hash(String),
    /// Text that must equal a whole value, as after `=` in SQL.
    Exact(String),
    /// Text that must equal one of a fixed set of values.
    OneOf {
        text: String,
        values: Vec<String>,
    },
    /// Text in a path.
    Path(String),
    /// Text in a note.
    Note(String),
    /// Text in a path or in a note.
    Text(String),
    /// Text in a file.
    Content(String),
    /// The start of a time range. `now` is 0 if it is unknown.
    Since {
        since: Timestamp,
        until: Option<Timestamp>,
        now: Timestamp,
    },
}

/// A reason why a value in a search matches nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
pub struct Hint {
    /// The problem, and what to do instead. Commands are in backticks.
    pub message: String,
    /// The name of the rule that the value probably means, if there is one.
    #[schema(required)]
    pub rule: Option<String>,
}

impl Hint {
    fn new(message: String) -> Self {
        Self { message, rule: None }
    }
}

/// A source of the rules of rulesets. A server implements it with its cache.
pub trait Catalogs: Sync {
    /// Returns the rules of a ruleset's current version, or `None` if they cannot be read.
    fn catalog<'a>(&'a self, ruleset: &'a Name) -> BoxFuture<'a, Option<Arc<RuleCatalog>>>;
}

impl Catalogs for Cluster {
    fn catalog<'a>(&'a self, ruleset: &'a Name) -> BoxFuture<'a, Option<Arc<RuleCatalog>>> {
        Box::pin(async move { RuleCatalog::read(self, ruleset, None).await.ok().map(Arc::new) })
    }
}

/// Returns a hint for each of `terms` that has the wrong form or names nothing. Call it only for an empty result.
///
/// Makes requests only to check names. A check that fails gives no hint, because the result is valid without one.
pub fn explain<'a>(cluster: &'a Cluster, catalogs: &'a dyn Catalogs, terms: &'a [Term]) -> BoxFuture<'a, Vec<Hint>> {
    Box::pin(async move {
        let mut hints: Vec<Hint> = terms.iter().filter_map(form::problem).map(Hint::new).collect();
        _ = timeout(TIMEOUT, Box::pin(names::check(cluster, catalogs, terms, &mut hints))).await;
        hints
    })
}
