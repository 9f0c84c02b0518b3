//! Fuzzes the selection of the hash lists beside a feed's rules. No hash may be left out without a message.

// Include this one file, because its crate would need both YARA implementations.
#[path = "../../crates/sandboxed/src/bundle/lists.rs"]
mod lists;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

use rules::HashList;
use types::{Digest, FileHash};

// The included file expects these three in its parent.
type Contents = BTreeMap<PathBuf, Vec<u8>>;
const LISTED_FILES: usize = 3;

fn list(items: impl ExactSizeIterator<Item = String>, limit: usize, separator: &str) -> String {
    items.take(limit).collect::<Vec<_>>().join(separator)
}

const NAMES: [&str; 6] = ["a.json", "a.md5", "a.sha1", "a.sha256", "b.csv", "b.txt"];

/// The input is the contents of the files, separated by NUL bytes.
pub(crate) fn check(data: &[u8]) {
    let contents = data.split(|byte| *byte == 0).map(with_hashes);
    let files: Contents = NAMES.into_iter().map(PathBuf::from).zip(contents).collect();
    let (published, loaded) = (hashes(&files), lists::select(&files, true));
    assert!(hashes(&loaded.files) == published || !loaded.messages.is_empty(), "hashes were left out silently");
    assert!(loaded.messages.len() <= 2);
    for (path, content) in &loaded.files {
        let namespace = path.to_str().and_then(|path| path.strip_suffix(".yar")).expect("it is named like a rule file");
        assert!(matches!(HashList::parse(content), Ok(Some(_))));
        assert!(!loaded.unusable.iter().any(|unusable| unusable == namespace));
    }

    let ignored = lists::select(&files, false);
    assert!(ignored.files.is_empty() && ignored.unusable.is_empty());
    assert!(published.is_empty() || !ignored.messages.is_empty(), "lists were ignored silently");
}

/// Replaces each byte from 0xe8 with a hash, because random input rarely has one.
fn with_hashes(bytes: &[u8]) -> Vec<u8> {
    let mut content = Vec::new();
    for &byte in bytes {
        if byte < 0xe8 {
            content.push(byte);
        } else {
            let digits = [32, 40, 64][usize::from(byte % 3)];
            content.extend(Digest::of(&[byte]).to_string().bytes().take(digits));
        }
    }
    content
}

fn hashes(files: &Contents) -> BTreeSet<FileHash> {
    let lists = files.values().filter_map(|content| HashList::parse(content).ok().flatten());
    lists.flat_map(|list| list.hashes.into_keys()).collect()
}
