//! Pushes a query's conditions on `findings` down to the choice of the objects to fetch.
//!
//! SQLite evaluates the conditions in a probe: a statement over one row, whose values are parameters. The query itself
//! runs unchanged, on all rows of the fetched objects.

mod terms;
#[cfg(test)]
mod tests;

use std::sync::Mutex;

use client::findings::Interest;
use findings::{Finding, Presence};
use protocol::v1;
use rusqlite::{Connection, config::DbConfig, params_from_iter, types::Value};
use types::Lock as _;

use self::terms::{Term, Terms};
use crate::{
    findings_table::{COLUMNS, Column, Row},
    policies::Policies,
    triage::Triage,
};

/// The columns whose values an object's listing states.
const HUNT_COLUMNS: [&str; 3] = ["tenant", "ruleset", "corpus"];

/// The conditions that a finding must meet to affect a query's result.
pub(crate) struct Pushdown {
    connection: Mutex<Connection>,
    /// The terms that name only [`HUNT_COLUMNS`].
    hunts: Option<Probe>,
    /// The other terms.
    rows: Option<Probe>,
    policies: Policies,
    triage: Triage,
}

struct Probe {
    sql: String,
    parameters: Vec<&'static Column>,
}

impl Probe {
    /// Returns the probe for all of `terms`, or `None` if there are none.
    fn new(alias: &str, terms: &[Term<'_>]) -> Option<Self> {
        let parameters: Vec<&Column> =
            COLUMNS.iter().filter(|column| terms.iter().any(|term| term.columns.contains(&column.name))).collect();
        // The cast gives each value its column's affinity, on which comparisons depend.
        let cells = parameters.iter().map(|column| {
            format!("cast(? as {}) as \"{}\"", if column.is_integer() { "integer" } else { "text" }, column.name)
        });
        let cells = cells.collect::<Vec<_>>().join(", ");
        let condition = terms.iter().map(|term| term.text).collect::<Vec<_>>().join(") and (");
        let sql = format!("select 1 from (select {cells}) as {alias} where ({condition})");
        (!terms.is_empty()).then_some(Self { sql, parameters })
    }
}

impl Pushdown {
    /// Returns the conditions of a valid query, or `None` if it has none that are understood. The query's rows must be
    /// built from the same policies and triage.
    pub(crate) fn new(query: &str, policies: Policies, triage: Triage) -> Option<Self> {
        let Terms { alias, mut terms } = terms::extract(query)?;
        let connection = Connection::open_in_memory().ok()?;
        // By default, SQLite reads an unknown name in double quotes as a string, and a probe knows fewer names.
        connection.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false).ok()?;
        // A term that refers to another table or to an alias does not compile by itself.
        terms.retain(|term| {
            Probe::new(alias, std::slice::from_ref(term)).is_some_and(|probe| connection.prepare(&probe.sql).is_ok())
        });
        let (hunts, rows): (Vec<_>, Vec<_>) =
            terms.into_iter().partition(|term| term.columns.iter().all(|name| HUNT_COLUMNS.contains(name)));
        let (hunts, rows) = (Probe::new(alias, &hunts), Probe::new(alias, &rows));
        hunts.as_ref().or(rows.as_ref())?;
        Some(Self { connection: Mutex::new(connection), hunts, rows, policies, triage })
    }

    /// Returns whether outlines can rule out more objects than their listing does.
    pub(crate) fn uses_outlines(&self) -> bool {
        self.rows.is_some()
    }

    /// Returns whether any row satisfies a probe. A row that causes an error does, so that the query reports the error.
    fn selects_any(&self, probe: &Probe, mut rows: impl Iterator<Item = Vec<Value>>) -> bool {
        let connection = self.connection.locked();
        let Ok(mut statement) = connection.prepare(&probe.sql) else { return true };
        rows.any(|row| statement.exists(params_from_iter(row)).unwrap_or(true))
    }
}

impl Interest for Pushdown {
    fn wants_hunt(&self, object: &v1::FindingsObject) -> bool {
        let (Some(probe), Some(ruleset), Some(corpus)) = (&self.hunts, &object.ruleset, &object.corpus) else {
            return true;
        };
        let row = probe.parameters.iter().map(|column| match column.name {
            "tenant" => ruleset.tenant.clone(),
            "ruleset" => ruleset.name.clone(),
            _ => corpus.name.clone(),
        });
        self.selects_any(probe, std::iter::once(row.map(Value::Text).collect::<Vec<_>>()))
    }

    fn wants_any(&self, outlines: Vec<Finding>, presence: Presence) -> bool {
        let tenant = outlines.first().map_or("", |first| first.tenant.as_str());
        let (Some(probe), Some(matcher), Some(decisions)) =
            (&self.rows, self.policies.get(tenant), self.triage.get(tenant))
        else {
            return true;
        };
        let rows = outlines.into_iter().map(|mut finding| {
            self.policies.set_host(&mut finding);
            let row = Row::new(&finding, presence, matcher, decisions);
            probe.parameters.iter().map(|column| column.value(&row)).collect::<Vec<_>>()
        });
        self.selects_any(probe, rows)
    }
}
