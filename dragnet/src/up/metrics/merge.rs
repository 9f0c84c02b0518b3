//! Merges the metrics of several processes into one page.

use std::collections::BTreeMap;

/// The metadata lines and samples of one metric family. A valid page has each family once, in one piece.
#[derive(Default)]
struct Family<'a> {
    /// The first `HELP`, `TYPE` and `UNIT` line, by keyword.
    metadata: BTreeMap<&'a str, &'a str>,
    samples: String,
}

/// Merges pages in OpenMetrics format, and labels each sample with the name of its `process`.
pub(super) fn merge(pages: &[(String, String)]) -> String {
    let mut families: BTreeMap<&str, Family<'_>> = BTreeMap::new();
    for (process, page) in pages {
        let mut current = "";
        for line in page.lines() {
            if let Some(comment) = line.strip_prefix("# ") {
                let mut words = comment.split(' ');
                if let (Some(keyword), Some(name)) = (words.next(), words.next()) {
                    current = name;
                    families.entry(name).or_default().metadata.entry(keyword).or_insert(line);
                }
            } else if let Some(sample) = with_label(line, process) {
                families.entry(current).or_default().samples += &sample;
            }
        }
    }
    let mut merged = String::new();
    for Family { metadata, samples } in families.into_values() {
        merged.extend(metadata.into_values().flat_map(|line| [line, "\n"]));
        merged += &samples;
    }
    merged + "# EOF\n"
}

fn with_label(sample: &str, process: &str) -> Option<String> {
    let (name, rest) = sample.split_at(sample.find(['{', ' '])?);
    Some(match rest.strip_prefix('{') {
        Some(rest) if rest.starts_with('}') => format!("{name}{{process=\"{process}\"{rest}\n"),
        Some(rest) => format!("{name}{{process=\"{process}\",{rest}\n"),
        None => format!("{name}{{process=\"{process}\"}}{rest}\n"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn families_are_merged_and_samples_labelled() {
        let first = "# HELP a A.\n# TYPE a counter\na_total{k=\"x {\"} 1\n# TYPE b gauge\nb{} 2\n# EOF\n";
        let second = "# HELP a Other.\n# TYPE a counter\na_total 3\n# EOF\n";
        let pages = [("one", first), ("two", second)].map(|(name, page)| (name.to_owned(), page.to_owned()));
        let expected = "# HELP a A.\n# TYPE a counter\na_total{process=\"one\",k=\"x {\"} 1\na_total{process=\"two\"} 3\n\
                        # TYPE b gauge\nb{process=\"one\"} 2\n# EOF\n";
        assert_eq!(merge(&pages), expected);
    }
}
