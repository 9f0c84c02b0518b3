//! Describes the datasets for which scans and checks wait.

use std::collections::{BTreeMap, BTreeSet};

use client::{datasets::DatasetCheck, names::key_name};
use protocol::v1;

use super::one_line;

/// Returns the datasets that delay `hunts`, by corpus.
pub fn by_corpus(hunts: &[v1::Hunt]) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut awaited: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for hunt in hunts {
        for dataset in &hunt.awaited_datasets {
            awaited.entry(key_name(hunt.corpus.as_ref())).or_default().insert(dataset.as_str());
        }
    }
    awaited
}

/// Returns a line for each corpus whose hunts wait for datasets.
pub fn lines(hunts: &[v1::Hunt]) -> Vec<String> {
    by_corpus(hunts).into_iter().map(|(corpus, datasets)| line(corpus, datasets)).collect()
}

/// Returns a line for each corpus whose files wait to be checked against its datasets.
pub fn delayed_checks<'a>(hunts: impl IntoIterator<Item = &'a v1::Hunt>) -> BTreeSet<String> {
    let line = |hunt: &v1::Hunt| {
        let delay = DatasetCheck::describe_delay(hunt)?;
        Some(one_line(&format!("{delay}; see `dragnet corpus show {}`", key_name(hunt.corpus.as_ref()))))
    };
    hunts.into_iter().filter_map(line).collect()
}

fn line(corpus: &str, datasets: BTreeSet<&str>) -> String {
    let (noun, verb) = if datasets.len() == 1 { ("dataset", "is") } else { ("datasets", "are") };
    let names = Vec::from_iter(datasets).join(", ");
    one_line(&format!(
        "corpus {corpus} is waiting for {noun} {names}, which {verb} not served yet; see `dragnet corpus show {corpus}`"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_waiting_corpus_has_one_line() {
        let hunt = |corpus: &str, datasets: &[&str]| v1::Hunt {
            corpus: Some(v1::Key { tenant: "default".to_owned(), name: corpus.to_owned() }),
            awaited_datasets: datasets.iter().map(|name| (*name).to_owned()).collect(),
            ..v1::Hunt::default()
        };
        let hunts = [hunt("mail", &["b", "a"]), hunt("mail", &["a"]), hunt("web", &[])];
        let expected =
            "corpus mail is waiting for datasets a, b, which are not served yet; see `dragnet corpus show mail`";
        assert_eq!(lines(&hunts), [expected]);
    }
}
