//! Groups the matches of a search for similar files by content.

use std::{cmp::Reverse, collections::BTreeMap};

use serde::Serialize;

use crate::search::SearchMatch;

/// One content, with the files and archive members that have it.
#[derive(Debug, Serialize)]
pub struct SimilarContent {
    pub sha256: String,
    pub bytes: u64,
    /// Whether the rule was drafted from this content.
    pub is_sample: bool,
    /// The positions of the rule's strings that the content has. `None` if no match tells.
    pub shared_strings: Option<Vec<u32>>,
    pub files: Vec<SearchMatch>,
}

/// Returns the contents of `matches`: first the `samples`, and then the others by their number of shared strings.
pub fn group(matches: Vec<SearchMatch>, samples: &[String]) -> Vec<SimilarContent> {
    let mut by_hash: BTreeMap<String, SimilarContent> = BTreeMap::new();
    for found in matches {
        let sha256 = found.member_sha256.as_ref().unwrap_or(&found.sha256);
        let content = by_hash.entry(sha256.clone()).or_insert_with(|| SimilarContent {
            sha256: sha256.clone(),
            bytes: found.member_bytes.unwrap_or(found.bytes),
            is_sample: samples.contains(sha256),
            shared_strings: None,
            files: Vec::new(),
        });
        if content.shared_strings.is_none() {
            content.shared_strings.clone_from(&found.shared_strings);
        }
        content.files.push(found);
    }
    let mut contents: Vec<_> = by_hash.into_values().collect();
    contents.sort_by_key(|content| Reverse((content.is_sample, content.shared_strings.as_ref().map(Vec::len))));
    contents
}

#[cfg(test)]
mod tests {
    use client::{coverage::Verdict, search::Searched};
    use protocol::v1;

    use super::*;
    use crate::search::SearchPage;

    #[test]
    fn copies_and_members_share_a_content_and_the_closest_comes_first() {
        let found = |file: u8, member: Option<u8>, shared: u32| v1::SampleMatch {
            sha256: vec![file],
            member_sha256: Vec::from_iter(member),
            shared_strings: (0..shared).collect(),
            ..Default::default()
        };
        let matches = vec![
            found(1, None, 4),
            found(9, Some(2), 0),
            found(2, None, 7),
            found(9, Some(3), 0),
            found(4, None, 5),
            found(1, None, 4),
        ];
        let page = v1::SearchResponse { matches, ..Default::default() };
        let gaps = v1::AnswerCoverage::default().into();
        let items = SearchPage::from(Searched { page, verdict: Verdict::Seen, gaps, refanged: None }).items;
        let contents = group(items, &["04".to_owned()]);
        let rows: Vec<_> = contents
            .iter()
            .map(|content| (&*content.sha256, content.shared_strings.as_ref().map(Vec::len), content.files.len()))
            .collect();
        assert_eq!(rows, [("04", Some(5), 1), ("02", Some(7), 2), ("01", Some(4), 2), ("03", None, 1)]);
    }
}
