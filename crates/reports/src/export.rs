//! Exports an answer as CSV or JSON.

use client::text::serialize_time;
use formats::csv_record;
use serde::Deserialize;
use types::{MEMBER_SEPARATOR, Timestamp};
use utoipa::ToSchema;

use crate::{IndicatorResult, ReportAnswer, ReportPlace};

const COLUMNS: [&str; 21] = [
    "kind",
    "indicator",
    "label",
    "verdict",
    "reason",
    "place_count",
    "host",
    "corpus",
    "path",
    "member",
    "sha256",
    "size",
    "matched",
    "gone",
    "file_first_seen",
    "file_modified",
    "file_deleted",
    "gone_reason",
    "grade",
    "evidence",
    "listed_directories",
];

/// The file format of an exported report.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ReportExportFormat {
    Csv,
    Json,
}

impl ReportExportFormat {
    /// Returns the content of the exported file.
    ///
    /// CSV has a row for each place, and one for each indicator without any. Rows of the kinds `unsearched_host`,
    /// `skipped`, `skipped_file`, `gap` and `note` follow, so that the file looks no more complete than the answer is.
    pub fn render(self, answer: &ReportAnswer) -> String {
        match self {
            Self::Csv => csv(answer),
            Self::Json => serde_json::to_string_pretty(answer).expect("an answer always serializes to JSON") + "\n",
        }
    }
}

fn csv(answer: &ReportAnswer) -> String {
    let mut text = csv_record(COLUMNS);
    let mut push = |cells: &[&str]| text += &csv_record(cells.iter().chain(&[""; COLUMNS.len()]).take(COLUMNS.len()));
    for result in &answer.indicators {
        let IndicatorResult { kind, label, verdict, reason, place_count, place_count_capped, places, .. } = result;
        let capped = place_count_capped.then_some("not every place is listed");
        let (verdict, count) = (verdict.text().replace(' ', "_"), place_count.to_string());
        let reason = reason.as_deref().or(capped).unwrap_or_default();
        let start = [kind.name(), result.name(), label.as_str(), verdict.as_str(), reason, count.as_str()];
        let directories = result.directories.join("; ");
        let mut rows: Vec<_> = places.iter().map(place_cells).collect();
        if rows.is_empty() {
            rows.push(Default::default());
        }
        for cells in &rows {
            let mut row = start.to_vec();
            row.extend(cells.iter().map(String::as_str));
            row.push(&directories);
            push(&row);
        }
    }
    for left_out in &answer.excluded {
        let reason = left_out.excluded.as_deref().unwrap_or_default();
        push(&[left_out.kind.name(), left_out.name(), &left_out.label, "excluded", reason]);
    }
    for file in &answer.unsearched_hosts {
        let reason = format!("{}: {}", file.status(), file.causes.join(", "));
        push(&["unsearched_host", "", "", "", &reason, "", &file.host, &file.corpus, &file.path]);
    }
    if answer.unnamed_files > 0 {
        push(&["unsearched_host", "", "", "", "files whose hosts are not named", &answer.unnamed_files.to_string()]);
    }
    let skipped = &answer.skipped;
    if skipped.files > 0 {
        let reason = if skipped.decisive { "includes most of a host or collection" } else { "" };
        let files = skipped.files.to_string();
        push(&["skipped", "", "", "", reason, &files, "", "", "", "", "", &skipped.bytes.to_string()]);
    }
    for file in &skipped.largest {
        let reason = format!("{}: {}", file.causes.join(", "), file.remedy);
        push(&["skipped_file", "", "", "", &reason, "", "", &file.corpus, &file.path, "", "", &file.bytes.to_string()]);
    }
    answer.gaps.iter().for_each(|gap| push(&["gap", "", "", "", &gap.message]));
    answer.notes.iter().for_each(|note| push(&["note", "", "", "", note]));
    text
}

fn place_cells(place: &ReportPlace) -> [String; 14] {
    let time = |time: Option<Timestamp>| {
        let json = serialize_time(&time, serde_json::value::Serializer).unwrap_or_default();
        json.as_str().unwrap_or_default().to_owned()
    };
    [
        place.host.clone().unwrap_or_default(),
        place.corpus.clone(),
        place.path.clone(),
        place.member.join(MEMBER_SEPARATOR),
        place.sha256.map(|sha256| sha256.to_string()).unwrap_or_default(),
        place.size.to_string(),
        place.matched.name().to_owned(),
        place.gone.to_string(),
        time(place.first_seen),
        time(place.modified_at),
        time(place.deleted_at),
        place.gone_reason.map(|reason| reason.as_str().to_owned()).unwrap_or_default(),
        place.grade.name().to_owned(),
        place.evidence.name().to_owned(),
    ]
}
