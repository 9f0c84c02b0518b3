//! Reads the output of `dragnet file similar --json`.

#![expect(clippy::cast_precision_loss, reason = "sizes stay far below 2^53")]

use serde::Deserialize;

use super::families::Hashes;

#[derive(Debug, Deserialize)]
pub(super) struct Answer {
    /// The drafted rule, or `None` if the answer is unknown.
    pub(super) rule: Option<Rule>,
    pub(super) rarity: Option<Rarity>,
    contents: Vec<Content>,
    counts: Option<Counts>,
}

#[derive(Debug, Deserialize)]
pub(super) struct Rule {
    pub(super) name: String,
    pub(super) source: String,
}

/// The sample in which common strings were identified.
#[derive(Debug, Deserialize)]
pub(super) struct Rarity {
    pub(super) sampled_files: usize,
    pub(super) files: usize,
}

#[derive(Debug, Deserialize)]
struct Content {
    files: Vec<File>,
}

#[derive(Debug, Deserialize)]
struct File {
    sha256: String,
    member: Option<String>,
}

#[derive(Debug, Deserialize)]
struct Counts {
    excluded_bytes: u64,
    read_bytes: u64,
}

impl Answer {
    /// Returns the listed files, without archive members.
    pub(super) fn listed(&self) -> Hashes {
        let files = self.contents.iter().flat_map(|content| &content.files);
        files.filter(|file| file.member.is_none()).map(|file| file.sha256.clone()).collect()
    }

    /// Returns the percentage of the corpora's bytes that the search read, or `None` if there was no search.
    pub(super) fn percent_read(&self) -> Option<f64> {
        let counts = self.counts.as_ref()?;
        let bytes = counts.read_bytes + counts.excluded_bytes;
        if bytes == 0 { None } else { Some(100.0 * counts.read_bytes as f64 / bytes as f64) }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn answer_lists_stored_files_and_the_share_that_was_read() {
        let output = json!({
            "rule": { "name": "similar_0123456789ab", "source": "rule ..." },
            "rarity": { "sampled_files": 5, "files": 5 },
            "contents": [
                { "files": [{ "sha256": "stored", "member": null }, { "sha256": "archive", "member": "copy" }] },
            ],
            "counts": { "excluded_bytes": 990, "read_bytes": 10 },
        });
        let answer: Answer = serde_json::from_value(output).unwrap();
        assert_eq!(answer.listed(), Hashes::from(["stored".to_owned()]));
        assert_eq!(answer.percent_read(), Some(1.0));
    }

    #[test]
    fn unknown_answer_has_no_files_and_no_search() {
        let answer: Answer = serde_json::from_value(json!({ "rule": null, "contents": [] })).unwrap();
        assert_eq!(answer.listed(), Hashes::new());
        assert_eq!(answer.percent_read(), None);
    }
}
