//! Selects the hash lists that a feed has beside its rule files, or sums them up if the feed does not load them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use rules::{HashList, HashListError};

use super::{Contents, LISTED_FILES, list};

/// The start of the lists' namespaces. Without it, a list that a feed stops loading would be taken for a damaged rule
/// file of the same name, and its hashes would keep running.
pub(super) const NAMESPACE_PREFIX: &str = "hash-lists/";
/// The extensions under which publishers list the same files by different hashes, strongest first.
const HASH_EXTENSIONS: [&str; 3] = ["sha256", "sha1", "md5"];

/// The hash lists among the files that only an `include` directive would load.
#[derive(Default)]
pub(super) struct Lists {
    /// The lists to load, named like rule files.
    pub(super) files: Contents,
    /// The namespaces of the files that are named like lists, but are not usable as such.
    pub(super) unusable: Vec<String>,
    /// At most 2 messages about the lists that are not loaded.
    pub(super) messages: Vec<String>,
}

/// Finds the lists in `others`. Unless `is_enabled`, only reports them.
pub(super) fn select(others: &Contents, is_enabled: bool) -> Lists {
    let (mut selected, mut lists, mut errors) = (Lists::default(), BTreeMap::new(), Vec::new());
    for (path, content) in others {
        let Some(name) = path.to_str().filter(|name| may_be_list(name, content)) else { continue };
        match HashList::parse(content) {
            Ok(Some(list)) => {
                lists.insert(name, list);
                continue;
            }
            Err(error) if is_meant_as_list(path, error) => errors.push(format!("{name}: {error}")),
            Ok(None) | Err(_) => {}
        }
        if is_enabled {
            selected.unusable.push(format!("{NAMESPACE_PREFIX}{name}"));
        }
    }
    if !errors.is_empty() {
        selected.messages.push(list(errors.into_iter(), LISTED_FILES, "; "));
    }
    if is_enabled {
        let twins = lists.iter().filter(|(name, list)| has_stronger_twin(name, list, &lists)).count();
        if twins > 0 {
            let subject = if twins == 1 { "list is" } else { "lists are" };
            let reason = "a stronger list of the same name has the same number of hashes";
            selected.messages.push(format!("{twins} MD5 or SHA-1 {subject} left out, because {reason}"));
        }
        for name in without_repetitions(&lists) {
            let path = PathBuf::from(format!("{NAMESPACE_PREFIX}{name}.yar"));
            selected.files.insert(path, others[Path::new(name)].clone());
        }
    } else if !lists.is_empty() {
        selected.messages.push(describe_unloaded(lists.into_keys()));
    }
    selected
}

/// Returns whether a file is named like a list, or has nothing but hashes. A README only quotes them.
fn may_be_list(name: &str, content: &[u8]) -> bool {
    let is_readme = Path::new(name).file_stem().is_some_and(|stem| stem.eq_ignore_ascii_case("readme"));
    !is_readme && (rules::is_list_path(name) || (rules::is_visible_path(name) && HashList::is_plain(content)))
}

/// Returns whether an unusable file deserves a message. Other text and JSON files may quote a hash too.
fn is_meant_as_list(path: &Path, error: HashListError) -> bool {
    let is_general =
        path.extension().is_some_and(|it| it.eq_ignore_ascii_case("txt") || it.eq_ignore_ascii_case("json"));
    !is_general || error == HashListError::TooManyHashes
}

/// Returns the names of the lists to load. Loading the others too would give a file several findings.
fn without_repetitions<'a>(lists: &BTreeMap<&'a str, HashList>) -> Vec<&'a str> {
    let plain = lists.values().filter(|list| !list.is_json);
    let listed: BTreeSet<_> = plain.flat_map(|list| list.hashes.keys()).collect();
    let is_repetition = |name: &str, list: &HashList| {
        (list.is_json && list.hashes.keys().all(|hash| listed.contains(hash))) || has_stronger_twin(name, list, lists)
    };
    lists.iter().filter(|(name, list)| !is_repetition(name, list)).map(|(name, _)| *name).collect()
}

/// Returns whether a list such as `samples.md5` has a twin such as `samples.sha256` with the same number of hashes.
fn has_stronger_twin(name: &str, list: &HashList, lists: &BTreeMap<&str, HashList>) -> bool {
    let Some((stem, extension)) = name.rsplit_once('.') else { return false };
    let rank = HASH_EXTENSIONS.iter().position(|other| *other == extension).unwrap_or(0);
    HASH_EXTENSIONS[..rank].iter().any(|stronger| {
        lists.get(format!("{stem}.{stronger}").as_str()).is_some_and(|twin| twin.hashes.len() == list.hashes.len())
    })
}

fn describe_unloaded<'a>(names: impl ExactSizeIterator<Item = &'a str>) -> String {
    let (count, names) = (names.len(), list(names.map(str::to_owned), LISTED_FILES, ", "));
    let subject =
        if count == 1 { "hash list beside the rule files is" } else { "hash lists beside the rule files are" };
    format!("{count} {subject} not loaded: {names}; to load such lists, turn on the feed's hash lists (--hash-lists)")
}
