//! Reports benchmark results as a table, and as JSON for comparisons over time.

use std::fmt;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Serialize;

/// One measurement.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Row {
    pub(crate) what: String,
    pub(crate) unit: String,
    /// Dragnet's result, or `None` if the measurement was skipped. In that case, the `what` field gives the reason.
    pub(crate) ours: Option<f64>,
    pub(crate) peer: Option<f64>,
    /// Dragnet's advantage over the baseline program, as a factor. A value above 1 always means that Dragnet is better.
    pub(crate) ratio: Option<f64>,
    /// The target as text, such as `ratio >= 3`.
    pub(crate) target: Option<String>,
    pub(crate) met: Option<bool>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Better {
    Higher,
    Lower,
}

impl Row {
    /// Creates a row that compares Dragnet with a peer.
    pub(crate) fn against_peer(label: &str, unit: &str, ours: f64, peer: f64, better: Better) -> Self {
        let ratio = match better {
            Better::Higher => ours / peer,
            Better::Lower => peer / ours,
        };
        let (label, unit) = (label.to_owned(), unit.to_owned());
        Self { what: label, unit, ours: Some(ours), peer: Some(peer), ratio: Some(ratio), target: None, met: None }
    }

    /// Creates a report row for a measurement that has no baseline to compare with.
    pub(crate) fn standalone(label: &str, unit: &str, ours: f64) -> Self {
        Self { unit: unit.to_owned(), ours: Some(ours), ..Self::skipped(label) }
    }

    /// Creates a placeholder row for a skipped measurement. The row shows `reason`.
    pub(crate) fn skipped(reason: &str) -> Self {
        let unit = "-".to_owned();
        Self { what: reason.to_owned(), unit, ours: None, peer: None, ratio: None, target: None, met: None }
    }

    /// Creates a report row that meets its target only if `ours` equals `peer`.
    pub(crate) fn expect_equal(label: &str, unit: &str, ours: u64, peer: u64) -> Self {
        #[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^53")]
        let (ours_shown, peer_shown) = (ours as f64, peer as f64);
        let row = Self::standalone(label, unit, ours_shown);
        Self { peer: Some(peer_shown), target: Some("equal".to_owned()), met: Some(ours == peer), ..row }
    }

    pub(crate) fn with_ratio_at_least(self, min: f64) -> Self {
        let met = self.ratio.is_some_and(|ratio| ratio >= min);
        // Round to the ratio's precision, so that the target 1 / 1.1 prints as 0.91.
        Self { target: Some(format!("ratio >= {}", (min * 100.0).round() / 100.0)), met: Some(met), ..self }
    }

    pub(crate) fn with_ours_at_least(self, min: f64) -> Self {
        let met = self.ours.is_some_and(|ours| ours >= min);
        Self { target: Some(format!("ours >= {min}")), met: Some(met), ..self }
    }

    pub(crate) fn with_ours_at_most(self, max: f64) -> Self {
        let met = self.ours.is_some_and(|ours| ours <= max);
        Self { target: Some(format!("ours <= {max}")), met: Some(met), ..self }
    }

    pub(crate) fn with_ours_below(self, limit: f64) -> Self {
        let met = self.ours.is_some_and(|ours| ours < limit);
        Self { target: Some(format!("ours < {limit}")), met: Some(met), ..self }
    }
}

/// Returns the median. For an even count, it is the mean of the two middle values.
///
/// # Panics
/// If `values` is empty.
pub(crate) fn median(values: &[f64]) -> f64 {
    let mut sorted = values.to_vec();
    sorted.sort_by(f64::total_cmp);
    let middle = sorted.len() / 2;
    if sorted.len() % 2 == 1 { sorted[middle] } else { (sorted[middle - 1] + sorted[middle]) / 2.0 }
}

/// A list of rows that displays as a table.
pub(crate) struct Report(pub(crate) Vec<Row>);

impl Report {
    /// Writes `target/bench/<name>.json` under the working directory and returns its path.
    pub(crate) fn save(&self, name: &str) -> Result<PathBuf> {
        let dir = Path::new("target/bench");
        fs::create_dir_all(dir).with_context(|| format!("failed to create {}", dir.display()))?;
        let file = dir.join(name).with_extension("json");
        let json = serde_json::to_string_pretty(&self.0).context("failed to encode the report")?;
        fs::write(&file, json + "\n").with_context(|| format!("failed to write {}", file.display()))?;
        Ok(file)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let heading = ["what", "unit", "ours", "peer", "ratio", "target", "met"].map(str::to_owned);
        let lines: Vec<[String; 7]> = [heading].into_iter().chain(self.0.iter().map(cells)).collect();
        for line in &lines {
            for (column, cell) in line.iter().enumerate() {
                let width = lines.iter().map(|line| line[column].chars().count()).max().unwrap_or(0);
                match column {
                    2..=4 => write!(f, "{cell:>width$}  ")?,
                    _text => write!(f, "{cell:<width$}  ")?,
                }
            }
            writeln!(f)?;
        }
        Ok(())
    }
}

fn cells(row: &Row) -> [String; 7] {
    let Row { what: label, unit, ours, peer, ratio, target, met } = row;
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let met = met.map(|met| if met { "yes" } else { "NO" }.to_owned());
    [
        label.clone(),
        unit.clone(),
        or_dash(ours.map(number)),
        or_dash(peer.map(number)),
        or_dash(ratio.map(|ratio| format!("{ratio:.2}x{}", if ratio < 1.0 { " (peer wins)" } else { "" }))),
        or_dash(target.clone()),
        or_dash(met),
    ]
}

/// Formats a number with about 3 significant digits.
fn number(value: f64) -> String {
    match value.abs() {
        large if large >= 100.0 => format!("{value:.0}"),
        middle if middle >= 10.0 => format!("{middle:.1}"),
        _small => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_does_not_depend_on_order() {
        assert!((median(&[3.0, 1.0, 2.0]) - 2.0).abs() < f64::EPSILON);
        assert!((median(&[4.0, 1.0, 3.0, 2.0]) - 2.5).abs() < f64::EPSILON);
    }

    #[test]
    fn ratio_above_one_always_favors_dragnet() {
        let speed = Row::against_peer("speed", "MB/s", 30.0, 10.0, Better::Higher);
        let cost = Row::against_peer("cost", "s", 10.0, 30.0, Better::Lower);
        assert_eq!((speed.ratio, cost.ratio), (Some(3.0), Some(3.0)));
    }

    #[test]
    fn reports_whether_targets_are_met() {
        let row = Row::against_peer("speed", "MB/s", 25.0, 10.0, Better::Higher);
        assert_eq!(row.clone().with_ratio_at_least(2.5).met, Some(true));
        assert_eq!(row.with_ratio_at_least(3.0).met, Some(false));
        assert_eq!(Row::standalone("overhead", "%", 5.0).with_ours_below(5.0).met, Some(false));
    }

    #[test]
    fn skipped_row_has_no_numbers() {
        let table = Report(vec![Row::skipped("no PE files here")]).to_string();
        let cells: Vec<_> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(cells, ["no", "PE", "files", "here", "-", "-", "-", "-", "-", "-"]);
    }

    #[test]
    fn json_has_the_documented_fields() {
        let row = Row::standalone("overhead", "%", 2.5).with_ours_below(5.0);
        let expected = serde_json::json!({
            "what": "overhead", "unit": "%", "ours": 2.5, "peer": null, "ratio": null, "target": "ours < 5", "met": true
        });
        assert_eq!(serde_json::to_value(row).unwrap(), expected);
    }

    #[test]
    fn columns_line_up() {
        let rows =
            vec![Row::standalone("short", "%", 2.5), Row::standalone("a longer description", "files/s", 12_345.0)];
        let table = Report(rows).to_string();
        let unit_columns: Vec<_> = table.lines().skip(1).map(|line| line.find(['%', 'f']).unwrap()).collect();
        assert_eq!(unit_columns[0], unit_columns[1], "{table}");
    }
}
