//! Tests that a query needs only the findings that its pushdown wants.

use client::{Cluster, decisions::Decisions};
use findings::Matcher;
use types::{Tenant, Timestamp};

use super::*;
use crate::database::{Database, Reads, tables};

/// Returns findings of the files 0 to 3. The first two are in the corpus `a`, and the even ones have the rule `x`.
fn samples() -> Vec<Finding> {
    let bytes = std::fs::read(testkit::package_path("../findings/testdata/findings-67ba489.parquet")).unwrap();
    let stored = findings::decode(bytes.into()).unwrap().remove(0);
    let rows = [(0, "a", "x"), (1, "a", "y"), (2, "b", "x"), (3, "b", "y")].map(|(file, corpus, rule)| Finding {
        tenant: "red".into(),
        corpus: corpus.into(),
        file,
        rule: rule.into(),
        first_found: Some(Timestamp(u64::from(file))),
        ..stored.clone()
    });
    rows.into()
}

fn run(query: &str, rows: &[Finding]) -> Vec<Value> {
    let mut database = Database::new(tables(Vec::new())).unwrap();
    let reads = database.reads(query).unwrap();
    database.insert_findings(rows, Presence::Current, &Matcher::default(), &Decisions::default(), &reads).unwrap();
    let mut statement = database.prepare(query).unwrap();
    statement.query_map([], |row| row.get::<_, Value>(0)).unwrap().map(|cell| cell.unwrap()).collect()
}

/// Checks which files a query wants, and that they give the same result as all files.
async fn check(query: &str, files: &str) {
    let cluster = Cluster::new(Vec::new(), Tenant::default());
    let (mut policies, mut triage) = (Policies::new(&Reads::default()), Triage::new(&Reads::default()));
    policies.of(&cluster, "red").await.unwrap();
    triage.of(&cluster, "red").await.unwrap();
    let (all, mut wanted) = (samples(), samples());
    if let Some(pushdown) = Pushdown::new(query, policies, triage) {
        let key = |name: &str| Some(v1::Key { tenant: "red".to_owned(), name: name.to_owned() });
        wanted.retain(|row| {
            let object =
                v1::FindingsObject { ruleset: key(&row.ruleset), corpus: key(&row.corpus), ..Default::default() };
            pushdown.wants_hunt(&object) && pushdown.wants_any(vec![row.clone()], Presence::Current)
        });
    }
    assert_eq!(wanted.iter().map(|row| row.file.to_string()).collect::<String>(), files, "{query}");
    assert_eq!(run(query, &wanted), run(query, &all), "{query}");
}

#[tokio::test]
async fn conditions_narrow_the_findings_without_changing_the_result() {
    for (query, files) in [
        ("select file from findings where corpus = 'b' and tenant = 'red'; -- or", "23"),
        ("SELECT file FROM Findings WHERE \"Rule\" LIKE 'X' /* or */ AND corpus IN ('a', 'it''s') LIMIT 1", "0"),
        ("select file from findings where file between 1 and 2 and rule = 'x'", "2"),
        ("select file from findings where file = '1'", "1"),
        ("select file from findings where corpus = 'a' and rule = 'x' or file = 3", "03"),
        ("select file from findings where case when 1 and rule = 'x' and 1 then 0 else 1 end", "13"),
        ("select file from findings where matches != '' and not gone and findings.file > 2", "3"),
        ("select count(*) as findings from findings as f where f.rule = 'y' group by corpus order by findings", "13"),
        ("select file from findings f left join (select 'z' as rule) o where o.rule = 'z' and f.file < 1", "0"),
        ("with f as (select * from findings where rule = 'x') select file from f where corpus = 'a'", "02"),
        ("select file from findings where first_found_ms >= 1000 * unixepoch('now', '-1 day')", ""),
        ("select file from findings where first_found_ms > (strftime('%s', 'now') - 24 * 3600) * 1000", ""),
        ("select file from findings where first_found_ms < unixepoch('1970-01-01 00:00:02')", "01"),
        ("select file from findings f where strftime('%S', f.first_found_ms * 2, 'unixepoch') = '04'", "2"),
        (r#"select file from findings as "f" where "f"."rule" = 'y'"#, "13"),
    ] {
        check(query, files).await;
    }
}

#[tokio::test]
async fn doubtful_queries_want_all_findings() {
    for query in [
        "select (select count(*) from findings) from findings where file = 1",
        "select file from findings where file = 1 union select file from main.'findings'",
        "select n from findings right join (select 1 as n) on n = file where rule is null",
        "select n from (select 1 as n) left join findings on n = file where rule is null",
        "select file from (select * from findings limit 1) where file = 1",
        "select count(*) from findings group by rule having count(*) filter (where file = 1)",
        "select f.'rowid' from findings f where file = 3",
        "select rowid from findings where file = 3",
        "select 'x' as other from findings where rule = \"other\"",
        "select file from findings where file = 0 or matches != ''",
        "select file from findings where not first_found_ms < unixepoch()",
        "select file from findings where first_found_ms > unixepoch() = 1",
        "select file from findings where first_found_ms > 9000000000 - unixepoch()",
        "select file from findings where first_found_ms > unixepoch() * -1 + 9000000000",
        "select file from findings where first_found_ms > strftime('%S', 'now') + 9",
        "select file from findings where file = unixepoch('n' || 'ow')",
        "select file from findings where file = [julianday](lower('NOW'))",
        "select file from findings where file = unixepoch(x'6e6f77')",
        "select file from findings where file = strftime('%' || 's')",
        "select file from findings where date(rule) > '2000'",
        "select file from findings where rule = timediff('2000-01-01', rule)",
        "select file from findings where first_found_ms > unixepoch('now', '-1 month')",
        "select file from findings where first_found_ms > unixepoch('now', 'localtime')",
        r#"select 'x' as "[rule]" from findings where rule = "[rule]""#,
    ] {
        check(query, "0123").await;
    }
}
