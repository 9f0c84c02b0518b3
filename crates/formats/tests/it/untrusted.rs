//! Checks with generated names, metadata and matches that untrusted text stays text.

use findings::Finding;
use formats::{ReportFormat, RequestOptions};
use proptest::{
    collection::vec,
    prelude::*,
    sample::select,
    test_runner::{Config, RngSeed},
};
use serde_json::json;
use types::AlertFormat;

use crate::{
    reports::csv_rows,
    sample::{OPTIONS, alert, found, in_member, parse, report, text},
};

const FRAGMENTS: [&str; 20] = [
    "<!channel>",
    "<http://x|y>",
    "&",
    "=",
    "+",
    "@",
    " ",
    "\"",
    ",",
    "\n",
    "\r",
    "\x1b[2J",
    "\u{202e}",
    "\\",
    "/",
    "..",
    "{0}",
    "[a](1)",
    "é",
    "a",
];

fn hostile_text() -> impl Strategy<Value = String> {
    vec(select(&FRAGMENTS[..]), 0..6).prop_map(|parts| parts.concat())
}

fn hostile_finding() -> impl Strategy<Value = Finding> {
    (vec(hostile_text(), 5), vec(any::<u8>(), 0..3)).prop_map(|(texts, bytes)| Finding {
        path: [texts[0].as_bytes(), &bytes].concat(),
        namespace: texts[1].clone(),
        metadata: json!([["description", texts[2]], ["severity", texts[2]]]).to_string(),
        matches: vec![found(0, texts[3].as_bytes())],
        ..in_member(&[&texts[4]])
    })
}

proptest! {
    #![proptest_config(Config { cases: 300, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn slack_has_no_markup_but_the_link(finding in hostile_finding()) {
        let options = RequestOptions { include_matches: true, web_url: Some("https://h/|><!here>"), ..OPTIONS };
        let text = text(AlertFormat::Slack, &[alert(finding)], &options);
        prop_assert_eq!(['<', '>'].map(|c| text.matches(c).count()), [1, 1], "{}", text);
        let section = &parse(&text)["blocks"][0]["text"];
        prop_assert_eq!(section["type"].as_str(), Some("plain_text"));
        let lines: Vec<_> = section["text"].as_str().unwrap().split('\n').collect();
        prop_assert!(lines.len() <= 5 && !lines.concat().contains(corpus::is_deceptive), "{:?}", lines);
    }

    #[test]
    fn csv_has_one_line_and_no_formula_and_keeps_the_path(finding in hostile_finding()) {
        let text = report(ReportFormat::Csv, std::slice::from_ref(&finding), None);
        prop_assert_eq!(text.matches(corpus::is_deceptive).collect::<String>(), "\n\n");
        let row = csv_rows(&text).remove(0);
        prop_assert!(row.values().all(|cell| !cell.trim_start().starts_with(['=', '+', '-', '@'])), "{:?}", row);
        let path = corpus::parse_key(&row["path"]);
        prop_assert!(path == finding.path || path.strip_prefix(b"'") == Some(&finding.path[..]));
    }

    #[test]
    fn json_formats_keep_names_unchanged(finding in hostile_finding()) {
        let render = |format| parse(&report(format, std::slice::from_ref(&finding), None));
        let [ocsf, ecs, sarif] = [ReportFormat::Ocsf, ReportFormat::Ecs, ReportFormat::Sarif].map(render);
        for data in [&ocsf["unmapped"], &ecs["dragnet"], &sarif["runs"][0]["results"][0]["properties"]] {
            prop_assert_eq!(data["namespace"].as_str(), Some(finding.namespace.as_str()));
            prop_assert_eq!(&data["member"], &json!(finding.member));
        }
    }
}
