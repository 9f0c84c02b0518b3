//! The queries of the findings inbox, as HTTP requests and as SQL.

use anyhow::{Context, Result};

use super::corpus::RARE_RULE;
use super::server::Server;

const NEWEST: &str = "order by first_found desc, id desc limit 50";

/// A request, and the SQL that computes the same answer.
pub(super) struct Query {
    pub(super) label: &'static str,
    /// The request path, relative to the tenant's findings endpoint.
    pub(super) path: String,
    /// The equivalent SQL. The first statement computes the `total` field of the HTTP response.
    pub(super) statements: Vec<String>,
}

pub(super) fn all(server: &Server) -> Result<Vec<Query>> {
    let page = server.get("?limit=1000")?;
    let last = &page["items"][999];
    let text = |value: &serde_json::Value| value.as_str().map(str::to_owned).context("the first page is incomplete");
    let (cursor, sha256, time) = (text(&page["next_cursor"])?, text(&last["sha256"])?, text(&last["first_found"])?);
    // Format the time as the export does. Its fixed number of digits lets SQLite compare times as text.
    let time = format!("{:.3}", time.parse::<jiff::Timestamp>()?);
    let mut later_page = list("a later page", &format!("cursor={cursor}"), "true");
    later_page.statements[1] =
        format!("select * from findings where (first_found, id) < ('{time}', '{}') {NEWEST}", text(&last["id"])?);
    let (mixed, mixed_sql) =
        ("severity=high&corpus=files-1&state=new", "severity = 'high' and corpus = 'files-1' and state = 'new'");
    Ok(vec![
        list("first page", "", "true"),
        later_page,
        list("by rule", &format!("rule={RARE_RULE}"), &format!("rule = '{RARE_RULE}'")),
        list("by severity, corpus and state", mixed, mixed_sql),
        list("by time", &format!("until={time}"), &format!("first_found < '{time}'")),
        list("by hash", &format!("sha256={sha256}"), &format!("sha256 = '{sha256}'")),
        list("by stored file", &format!("file_sha256={sha256}"), &format!("sha256 = '{sha256}'")),
        list("by part of the path", "path=invoice-00001", "path like '%invoice-00001%'"),
        facets("facets", "", "true"),
        facets("facets of new findings", "state=new", "state = 'new'"),
        groups("group by rule", "rule", "ruleset, rule"),
        groups("group by file", "file", "sha256"),
    ])
}

fn list(label: &'static str, parameters: &str, condition: &str) -> Query {
    let statements = vec![count(condition), format!("select * from findings where {condition} {NEWEST}")];
    Query { label, path: format!("?{parameters}"), statements }
}

fn facets(label: &'static str, parameters: &str, condition: &str) -> Query {
    let count_by = |column| format!("select {column}, count(*) from findings where {condition} group by 1");
    let mut statements = vec![count(condition), "select state, count(*) from findings group by 1".to_owned()];
    statements.extend(["rule", "severity", "tags", "corpus", "ruleset", "first_found"].map(count_by));
    Query { label, path: format!("/facets?{parameters}"), statements }
}

fn groups(label: &'static str, by: &str, columns: &str) -> Query {
    let statements = vec![
        format!("select count(*) from (select distinct {columns} from findings)"),
        format!(
            "select max(first_found), count(*), sum(state = 'new') from findings group by {columns} order by 1 desc \
             limit 50"
        ),
    ];
    Query { label, path: format!("/groups?by={by}"), statements }
}

fn count(condition: &str) -> String {
    format!("select count(*) from findings where {condition}")
}
