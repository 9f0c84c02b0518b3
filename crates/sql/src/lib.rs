//! Runs SELECT queries over a consistent snapshot of a cluster's state and findings.
//!
//! ```text
//! query ──► find the tables and columns that it reads ──► fetch them from a member ──► run it in SQLite
//! ```
//!
//! A member sends the tables, and SQLite runs the query in this process. Followers are tried first. A query that reads
//! `findings` goes to the leader, because such reads are audited and only the leader writes the audit log. The table
//! `partly_scanned` comes from the leader too, just after the snapshot.
//!
//! This crate prints nothing. [`Query::load`] is asynchronous, but reading the rows blocks the calling thread.

mod database;
mod error;
mod findings_table;
pub mod lexer;
mod member;
mod names;
mod partly_scanned;
mod policies;
mod pushdown;
mod query;
mod triage;

pub use database::create_table;
pub use error::{Error, QueryError, Result};
pub use query::{Query, Scope, Statement, tables};
pub use rusqlite::types::Value;
