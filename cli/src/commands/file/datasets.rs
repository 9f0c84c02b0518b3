//! The current dataset values in `dragnet file show`.

use anyhow::Result;
use client::{
    Cluster,
    dataset_values::{DatasetValue, FileDatasets, KnownCorpora},
    locate::Located,
};

use crate::render::{Out, one_line};

/// Maximum number of characters of a value that are printed as text.
const MAX_VALUE_CHARS: usize = 500;

pub(super) async fn look_up(cluster: &Cluster, file: &Located) -> FileDatasets {
    let places = &file.result.places;
    let names = places.iter().map(|place| place.corpus.clone()).collect();
    let is_complete = file.is_finished && !file.result.copies_capped && file.result.place_count == places.len() as u64;
    cluster.dataset_values(file.sha256, KnownCorpora { names, is_complete }).await
}

pub(super) fn print(datasets: &FileDatasets, out: &mut Out) -> Result<()> {
    if datasets.values.is_empty() && datasets.error.is_none() {
        return Ok(());
    }
    out.line("\nCurrent dataset values")?;
    for value in &datasets.values {
        out.line(format!("  {}", describe(value)))?;
    }
    if let Some(error) = &datasets.error {
        out.line(format!("  datasets may be missing: {}", one_line(error)))?;
    }
    Ok(())
}

fn describe(DatasetValue { dataset, role, version, state, value, reason, .. }: &DatasetValue) -> String {
    let version = if version.is_empty() { String::new() } else { format!(" (version {version})") };
    let listed = role.map_or("listed".to_owned(), |role| format!("listed as known {role}"));
    let result = match (value, reason) {
        (_, Some(reason)) if state == "missing" => format!("not {listed}; {}", shorten(reason)),
        (_, Some(reason)) => format!("unavailable: {}", shorten(reason)),
        (Some(value), None) if value.is_empty() => listed,
        (Some(value), None) => format!("{listed}: {}", shorten(value)),
        (None, None) => format!("not {listed}"),
    };
    one_line(&format!("{dataset}{version}: {result}"))
}

fn shorten(text: &str) -> String {
    match text.char_indices().nth(MAX_VALUE_CHARS) {
        Some((end, _)) => format!("{}… (--json has the rest)", &text[..end]),
        None => text.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn value_is_escaped_and_shortened() {
        let line = describe(&DatasetValue {
            dataset: "known".to_owned(),
            role: None,
            version: "7".to_owned(),
            state: "found".to_owned(),
            summary: String::new(),
            value: Some(format!("\x1b[2J\n{}", "é".repeat(1_000))),
            reason: None,
        });
        assert_eq!(line, format!(r"known (version 7): listed: \x1b[2J\n{}… (--json has the rest)", "é".repeat(495)));
    }
}
