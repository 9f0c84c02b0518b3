//! A temporary SQLite database that holds the tables for one query.

use std::collections::{BTreeMap, BTreeSet};

use client::{decisions::Decisions, text::file_name};
use findings::{Finding, Matcher, Presence};
use protocol::v1::{self, cell};
use rusqlite::{
    Connection, Statement,
    hooks::{AuthAction, AuthContext, Authorization},
    params_from_iter,
    types::Value,
};
use types::Digest;

use crate::{
    Error, QueryError, Result,
    findings_table::{self, Column, Row},
    lexer::skip_blank,
    partly_scanned,
};

/// Size of SQLite's page cache. Data that does not fit spills to a temporary file.
const CACHE_KIB: u32 = 256 << 10;
/// Number of SQLite instructions between checks for cancellation. A check may cost a system call.
const STEPS_PER_CHECK: i32 = 10_000;
/// The allowed pragmas, which only describe tables.
const ALLOWED_PRAGMAS: [&str; 3] = ["table_info", "table_list", "table_xinfo"];

pub(crate) struct Database {
    connection: Connection,
    tables: Vec<v1::Table>,
}

/// The tables and columns that a query reads.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Reads(BTreeMap<String, BTreeSet<String>>);

impl Reads {
    pub(crate) fn has(&self, table: &str) -> bool {
        self.0.contains_key(table)
    }

    pub(crate) fn has_column(&self, table: &str, column: &str) -> bool {
        self.0.get(table).is_some_and(|columns| columns.contains(column))
    }

    /// Returns the tables to fetch from a cluster member. This includes every table that the query reads, except
    /// `findings` and `partly_scanned`.
    pub(crate) fn member_tables(&self) -> Vec<String> {
        self.0.keys().filter(|table| *table != "findings" && *table != partly_scanned::TABLE).cloned().collect()
    }
}

/// Extends the cluster's schema with the `exceptions.name` column and the tables `findings` and `partly_scanned`. They
/// are filled from object storage.
pub(crate) fn tables(mut tables: Vec<v1::Table>) -> Vec<v1::Table> {
    let column = |name: &str, integer| v1::Column { name: name.to_owned(), integer };
    if let Some(exceptions) = tables.iter_mut().find(|table| table.name == "exceptions") {
        // Insert `name` before the columns that newer releases added, so that its position in `select *` stays the
        // same.
        let later = exceptions.columns.iter().position(|column| column.name == "archive_problems");
        exceptions.columns.insert(later.unwrap_or(exceptions.columns.len()), column("name", false));
    }
    tables.push(findings_table::schema());
    tables.push(partly_scanned::schema());
    tables
}

impl Database {
    pub(crate) fn new(tables: Vec<v1::Table>) -> Result<Self> {
        // An empty name creates a temporary database, which SQLite writes to disk only when its cache is full.
        let connection = Connection::open("")?;
        connection.execute_batch(&format!("pragma cache_size = -{CACHE_KIB}; pragma journal_mode = off"))?;
        for table in &tables {
            connection.execute_batch(&create_table(table))?;
        }
        Ok(Self { connection, tables })
    }

    /// Makes a running query fail once `should_stop` returns true.
    pub(crate) fn stop_when(&mut self, should_stop: impl FnMut() -> bool + Send + 'static) -> Result<()> {
        Ok(self.connection.progress_handler(STEPS_PER_CHECK, Some(should_stop))?)
    }

    /// Returns the tables and columns that the query reads. Fails if it is not a SELECT or uses unknown names.
    pub(crate) fn reads(&mut self, query: &str) -> Result<Reads> {
        self.connection.authorizer(Some(|context: AuthContext<'_>| match context.action {
            AuthAction::Read { .. } | AuthAction::Select | AuthAction::Recursive | AuthAction::Function { .. } => {
                Authorization::Allow
            }
            AuthAction::Pragma { pragma_name, .. } if ALLOWED_PRAGMAS.contains(&pragma_name) => Authorization::Allow,
            _ => Authorization::Deny,
        }))?;
        let prepared = self.prepare(query).map(|statement| (statement.readonly(), statement.is_explain() != 0));
        self.connection.authorizer(None::<fn(AuthContext<'_>) -> Authorization>)?;
        let (is_readonly, is_explain) = prepared?;
        // SQLite does not ask the authorizer about VACUUM INTO.
        if !is_readonly {
            return Err(QueryError::NotSelect.into());
        }
        if is_explain {
            return Ok(Reads::default());
        }
        self.compiled_reads(query)
    }

    /// Returns the tables and columns that a query reads. They are found in the query's bytecode
    /// (<https://sqlite.org/opcode.html>), which does not depend on the tables' rows.
    ///
    /// SQLite's authorizer callback is not enough, because it misses USING and NATURAL joins. It also reports some
    /// table names as they are spelled in the query rather than in the schema.
    fn compiled_reads(&self, query: &str) -> Result<Reads> {
        let mut explain = self.connection.prepare(&format!("explain {}", skip_blank(query)))?;
        let program = explain
            .query_map([], |row| Ok((row.get("opcode")?, row.get("p1")?, row.get("p2")?)))?
            .collect::<Result<Vec<(String, i64, i64)>, _>>()?;
        // Our tables have no index yet, so each read opens the table itself.
        let mut root_page = self.connection.prepare("select rootpage from sqlite_schema where name = ?")?;
        let mut reads = Reads::default();
        for table in &self.tables {
            let root: i64 = root_page.query_row([table.name.as_str()], |row| row.get(0))?;
            let cursors: BTreeSet<i64> = program
                .iter()
                .filter(|(opcode, _, page)| opcode == "OpenRead" && *page == root)
                .map(|(_, cursor, _)| *cursor)
                .collect();
            if cursors.is_empty() {
                continue;
            }
            let columns: BTreeSet<String> = program
                .iter()
                .filter(|(opcode, cursor, _)| opcode == "Column" && cursors.contains(cursor))
                .filter_map(|(_, _, column_index)| table.columns.get(usize::try_from(*column_index).ok()?))
                .map(|column| column.name.clone())
                .collect();
            reads.0.insert(table.name.clone(), columns);
        }
        Ok(reads)
    }

    pub(crate) fn prepare(&self, query: &str) -> Result<Statement<'_>> {
        let query = query.trim();
        if query.trim_matches(';').is_empty() {
            return Err(QueryError::Empty.into());
        }
        self.connection.prepare(query).map_err(|error| self.classify(error).into())
    }

    fn classify(&self, error: rusqlite::Error) -> QueryError {
        let message = match error {
            rusqlite::Error::MultipleStatement => return QueryError::MultipleStatements,
            rusqlite::Error::SqlInputError { msg, .. } | rusqlite::Error::SqliteFailure(_, Some(msg)) => msg,
            other => other.to_string(),
        };
        if message == "not authorized" {
            QueryError::NotSelect
        } else if message.starts_with("no such table") {
            QueryError::UnknownTable { message, tables: self.tables.iter().map(|table| table.name.clone()).collect() }
        } else if message.starts_with("no such column") {
            QueryError::UnknownColumn(message)
        } else {
            QueryError::Other(message)
        }
    }

    pub(crate) fn insert(&mut self, rows: v1::TableRows) -> Result<()> {
        let v1::TableRows { table, rows } = rows;
        let cell = |cell: v1::Cell| match cell.value {
            Some(cell::Value::Integer(integer)) => Value::Integer(integer),
            Some(cell::Value::Text(text)) => Value::Text(text),
            None => Value::Null,
        };
        self.insert_into(&table, rows.into_iter().map(|row| row.cells.into_iter().map(cell).collect()))
    }

    /// Inserts findings of one tenant, whose policy is `matcher`.
    pub(crate) fn insert_findings(
        &mut self,
        findings: &[Finding],
        presence: Presence,
        matcher: &Matcher,
        decisions: &Decisions,
        reads: &Reads,
    ) -> Result<()> {
        let matches_wanted = reads.has_column("findings", "matches");
        let row = |finding: &Finding| {
            let row = Row::new(finding, presence, matcher, decisions);
            let cell = |column: &Column| {
                if matches_wanted || column.name != "matches" { column.value(&row) } else { Value::Null }
            };
            findings_table::COLUMNS.iter().map(cell).collect::<Vec<_>>()
        };
        self.insert_into("findings", findings.iter().map(row))
    }

    /// Inserts rows into `table` in one transaction.
    ///
    /// Values are in schema order, and trailing columns may be omitted. Rows for the `exceptions` table must skip the
    /// `name` column, which [`Self::set_exception_names`] fills in later.
    pub(crate) fn insert_into(&mut self, table: &str, rows: impl Iterator<Item = Vec<Value>>) -> Result<()> {
        let mut rows = rows.peekable();
        let Some(cells) = rows.peek().map(Vec::len) else { return Ok(()) };
        let schema = self.tables.iter().find(|schema| schema.name == table).ok_or(Error::InvalidResponse)?;
        let columns = schema.columns.iter().filter(|column| (table, column.name.as_str()) != ("exceptions", "name"));
        // A router can combine cells of different releases, whose rows have fewer or more columns than the schema.
        let names: Vec<_> = columns.take(cells).map(|column| quoted(&column.name)).collect();
        let (cells, names) = (names.len(), names.join(", "));
        let placeholders = vec!["?"; cells].join(", ");
        let transaction = self.connection.transaction()?;
        let insert = format!("insert into {} ({names}) values ({placeholders})", quoted(table));
        let mut insert = transaction.prepare(&insert)?;
        for row in rows {
            insert.execute(params_from_iter(row.into_iter().take(cells)))?;
        }
        drop(insert);
        Ok(transaction.commit()?)
    }

    /// Returns the digests of the manifests referenced by the `exceptions` table. Also indexes that table for
    /// [`Database::set_exception_names`].
    pub(crate) fn exception_manifests(&self) -> Result<BTreeSet<Digest>> {
        self.index_exceptions()?;
        let mut select =
            self.connection.prepare("select distinct manifest from exceptions where manifest is not null")?;
        let manifests = select.query_map([], |row| row.get::<_, String>(0))?;
        manifests.map(|digest| digest?.parse().map_err(|_| Error::InvalidResponse)).collect()
    }

    /// Returns whether any row of the `exceptions` table has a manifest but still lacks its file name.
    pub(crate) fn has_unnamed_exceptions(&self) -> Result<bool> {
        let query = "select exists (select 1 from exceptions where manifest is not null and name is null)";
        Ok(self.connection.query_row(query, [], |row| row.get(0))?)
    }

    /// Returns the tenants that have exceptions. Also indexes the `exceptions` table for `set_exception_names`.
    pub(crate) fn exception_tenants(&self) -> Result<Vec<String>> {
        self.index_exceptions()?;
        let mut select = self.connection.prepare("select distinct tenant from exceptions")?;
        Ok(select.query_map([], |row| row.get(0))?.collect::<Result<_, _>>()?)
    }

    /// Creates the index that [`Self::set_exception_names`] needs.
    fn index_exceptions(&self) -> Result<()> {
        Ok(self.connection.execute_batch("create index exceptions_by_manifest on exceptions (manifest, file)")?)
    }

    /// Fills in the file names in the `exceptions` table for one segment. `key_of` maps a file's index in the segment
    /// to its path.
    pub(crate) fn set_exception_names<'a>(
        &mut self,
        manifest: &Digest,
        key_of: impl Fn(u32) -> Option<&'a [u8]>,
    ) -> Result<()> {
        let (transaction, manifest) = (self.connection.transaction()?, manifest.to_string());
        let mut select = transaction.prepare("select distinct file from exceptions where manifest = ?")?;
        let files = select.query_map([&manifest], |row| row.get(0))?.collect::<Result<Vec<u32>, _>>()?;
        let mut update = transaction.prepare("update exceptions set name = ? where manifest = ? and file = ?")?;
        for (file, key) in files.into_iter().filter_map(|file| Some((file, key_of(file)?))) {
            update.execute((file_name(key).0, &manifest, file))?;
        }
        drop((select, update));
        Ok(transaction.commit()?)
    }
}

/// Returns the CREATE TABLE statement of a table.
pub fn create_table(table: &v1::Table) -> String {
    let column = |column: &v1::Column| {
        let kind = if column.integer { "integer" } else { "text" };
        format!("{} {kind}", quoted(&column.name))
    };
    let columns: Vec<_> = table.columns.iter().map(column).collect();
    format!("create table {} ({});", quoted(&table.name), columns.join(", "))
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn database() -> Database {
        let column = |name: &str, integer| v1::Column { name: name.to_owned(), integer };
        let hunts = v1::Table {
            name: "hunts".to_owned(),
            columns: vec![column("ruleset", false), column("matched", true)],
            ..v1::Table::default()
        };
        let members = v1::Table { name: "members".to_owned(), columns: vec![column("node_id", true)], ..hunts.clone() };
        Database::new(tables(vec![hunts, members])).unwrap()
    }

    fn error_for(query: &str) -> String {
        database().reads(query).unwrap_err().to_string()
    }

    #[test]
    fn rows_of_other_releases_are_fitted_to_the_schema() {
        let mut database = database();
        for cells in [1, 3] {
            database.insert_into("hunts", [vec![Value::Integer(7); cells]].into_iter()).unwrap();
        }
        let query = "select count(*), sum(matched) from hunts";
        let counts = database.connection.query_row(query, [], |row| Ok((row.get::<_, i64>(0)?, row.get::<_, i64>(1)?)));
        assert_eq!(counts.unwrap(), (2, 7));
    }

    #[test]
    fn finds_tables_and_columns_that_a_query_reads() {
        let reads = |query| database().reads(query).unwrap();
        assert_eq!(reads("select 1").member_tables(), [""; 0]);
        let joined = reads(
            "with h as (select matched from hunts) select matched, (select count(*) from members) from h, findings f;",
        );
        assert_eq!(joined.member_tables(), ["hunts", "members"]);
        assert!(joined.has("findings") && joined.has_column("hunts", "matched"));
        assert!(!joined.has_column("hunts", "ruleset"));
        assert!(reads("select name from pragma_table_info('hunts')").member_tables().is_empty());
    }

    #[test]
    fn finds_tables_in_any_spelling_or_join() {
        for query in [
            "select count(*) from FINDINGS, Hunts",
            "select count(*) from main.\"Findings\", [HUNTS]",
            "select rule from findings join hunts using (ruleset)",
            "select matched from hunts natural join findings",
            "select 1 from hunts full join findings using (ruleset)",
            "select exists (select 1 from FINDINGS), (select count(*) from HUNTS)",
            "with f as materialized (select 1 from FINDINGS) select 1 from f union all select 2 from HUNTS",
            "/* first */ ; select count(*) from findings, hunts; -- last",
        ] {
            let reads = database().reads(query).unwrap();
            assert!(reads.has("findings"), "{query}");
            assert_eq!(reads.member_tables(), ["hunts"], "{query}");
        }
    }

    #[test]
    fn finds_columns_that_only_a_join_reads() {
        for (query, expected) in [
            ("select count(*) from findings a join findings b using (MATCHES)", true),
            ("select count(*) from findings a natural join findings b", true),
            ("select count(*) from findings a join findings b using (rule)", false),
        ] {
            assert_eq!(database().reads(query).unwrap().has_column("findings", "matches"), expected, "{query}");
        }
    }

    #[test]
    fn query_without_tables_loads_none() {
        for query in [
            "select 'findings' as findings",
            "with findings as (select 1) select * from findings",
            "explain query plan select * from findings",
            "pragma table_info(findings)",
            "select name from sqlite_schema",
        ] {
            assert_eq!(database().reads(query).unwrap(), Reads::default(), "{query}");
        }
    }

    #[test]
    fn member_columns_are_null_for_the_stored_file() {
        let bytes = std::fs::read(testkit::package_path("../findings/testdata/findings-67ba489.parquet")).unwrap();
        let stored = findings::decode(bytes.into()).unwrap().remove(0);
        let sha256 = Digest::of(b"abc");
        let member = Some(types::Member::new(vec!["b.tar".to_owned(), "c.exe".to_owned()], 3, sha256));
        let mut database = database();
        let findings = [stored.clone(), Finding { member, ..stored }];
        database
            .insert_findings(
                &findings,
                Presence::Current,
                &Matcher::default(),
                &Decisions::default(),
                &Reads::default(),
            )
            .unwrap();
        let query = "select json_array(path, full_path, json(member_path), member_bytes, member_sha256) from findings";
        let mut statement = database.prepare(query).unwrap();
        let rows = statement.query_map([], |row| row.get::<_, String>(0)).unwrap();
        let rows: Vec<serde_json::Value> = rows.map(|row| serde_json::from_str(&row.unwrap()).unwrap()).collect();
        let path = "/srv/samples/gate.bin";
        let in_member = serde_json::json!([path, format!("{path}!/b.tar!/c.exe"), ["b.tar", "c.exe"], 3, sha256]);
        assert_eq!(rows, [serde_json::json!([path, path, null, null, null]), in_member]);
    }

    #[test]
    fn exception_name_keeps_its_position_before_newer_columns() {
        let (table, names) = ("exceptions".to_owned(), ["last_error", "archive_problems"]);
        let columns = names.map(|name| v1::Column { name: name.to_owned(), integer: false }).to_vec();
        let schema = v1::Table { name: table, columns, ..v1::Table::default() };
        let mut database = Database::new(tables(vec![schema])).unwrap();
        let row = names.map(|name| Value::Text(name.to_owned())).to_vec();
        database.insert_into("exceptions", [row].into_iter()).unwrap();
        let mut select = database.prepare("select * from exceptions").unwrap();
        let cells = select.query_row([], |row| <(String, Option<String>, String)>::try_from(row)).unwrap();
        assert_eq!(cells, ("last_error".to_owned(), None, "archive_problems".to_owned()));
    }

    #[test]
    fn rejects_everything_but_select() {
        for query in [
            "delete from hunts",
            "attach 'x' as y",
            "create table t (a)",
            "pragma cache_size = 1",
            "begin",
            "vacuum into 'x'",
        ] {
            assert!(error_for(query).contains("only SELECT"), "{query}: {}", error_for(query));
        }
    }

    #[test]
    fn errors_include_hints() {
        assert!(error_for("select * from hunt").contains("hunts, members, findings"));
        assert!(error_for("select rule from hunts").contains("no such column"));
        assert!(error_for("select 1; select 2").contains("one query at a time"));
        assert!(error_for("selct").contains("syntax error"));
        assert!(error_for(" ; ").contains("the query is empty"));
    }
}
