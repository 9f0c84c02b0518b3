//! Unpacks a ZIP archive of rule files or hash lists in memory.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::PathBuf,
};

use rules::{HashList, HashListError, Opened};
use types::{ArchiveLimits, ArchiveProblem, MAX_RULESET_BYTES};

use super::{Contents, open_list};

const LIMITS: ArchiveLimits = ArchiveLimits {
    max_depth: 1,
    max_members: 100_000,
    max_total_bytes: 256 << 20,
    max_container_bytes: 0,
    scan_large_files: false,
};
/// The directory of metadata that macOS adds to archives.
const MACOS_METADATA: &str = "__MACOSX/";
/// The name under which a download is loaded that is itself an Office document.
const DOCUMENT: &str = "document.yar";

/// Unpacks a ZIP archive, and returns its rule files and its other files separately. Fails if any member is unreadable,
/// so that no rule is lost silently.
pub(super) fn unpack(bytes: &[u8]) -> Result<(Contents, Contents), String> {
    Ok(sort_members(bytes, members(bytes)?, false))
}

/// Like [`unpack`], but returns `None` if the archive has no rule files, and also keeps the files that rules include
/// from outside their top-level directory.
pub(super) fn unpack_rules(bytes: &[u8]) -> Result<Option<(Contents, Contents)>, String> {
    let members = members(bytes)?;
    if !members.keys().any(|name| rules::is_rule_path(name) || rules::is_other_rule_path(name)) {
        return Ok(None);
    }
    let directory = common_directory(members.keys().map(String::as_str).filter(|name| rules::is_rule_path(name)));
    let included = included_names(&members);
    let includes_outside =
        members.keys().any(|name| !name.starts_with(directory) && included.contains(base_name(name)));
    let (rules, mut includes) = sort_members(bytes, members, includes_outside);
    let is_needed = |path: &str| included.contains(base_name(path)) || rules::is_list_path(path);
    includes.retain(|path, _| path.to_str().is_some_and(is_needed));
    Ok(Some((rules, includes)))
}

/// Returns the base names of the files that the rule files include, directly or indirectly.
fn included_names(members: &BTreeMap<String, Vec<u8>>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let (mut reached, mut others): (Vec<_>, Vec<_>) = members.iter().partition(|(name, _)| rules::is_rule_path(name));
    for _ in 0..=rules::MAX_INCLUDE_DEPTH {
        for (_, content) in reached {
            for name in rules::include_names(&String::from_utf8_lossy(&types::text::to_utf8(content))) {
                names.insert(base_name(&name).to_owned());
            }
        }
        (reached, others) = others.into_iter().partition(|(name, _)| names.contains(base_name(name)));
    }
    names
}

fn base_name(path: &str) -> &str {
    path.rsplit(['/', '\\']).next().unwrap_or(path)
}

/// Separates the `members` of the archive `bytes` into rule files and other files. Removes their common top-level
/// directory, unless `keeps_directory` is set.
fn sort_members(bytes: &[u8], members: BTreeMap<String, Vec<u8>>, keeps_directory: bool) -> (Contents, Contents) {
    let (links, members): (BTreeMap<_, _>, BTreeMap<_, _>) =
        members.into_iter().partition(|(_, content)| is_link(content));
    if documents::is_office_package(members.keys().map(String::as_str)) {
        return (Contents::from([(PathBuf::from(DOCUMENT), bytes.to_vec())]), Contents::new());
    }
    // Beside rules, a hash list is more likely to hold their checksums or test data, so it is left as it is.
    let has_rules = members.keys().any(|name| rules::is_rule_path(name) || rules::is_other_rule_path(name));
    let prefix = if keeps_directory {
        Some(String::new())
    } else if has_rules {
        None
    } else {
        directory_of_plain_lists(&members)
    };
    let (members, unread) = if has_rules { (members, Vec::new()) } else { name_hash_lists(members) };
    let prefix = prefix.unwrap_or_else(|| {
        common_directory(members.keys().map(String::as_str).filter(|name| rules::is_rule_path(name))).to_owned()
    });
    let relative = |name: &String| name.strip_prefix(&prefix).unwrap_or(name).to_owned();
    let links = links.keys().filter(|name| rules::is_rule_path(name)).chain(unread_directory_links(&members));
    let links: Vec<_> = links.map(relative).collect();
    let misnamed: Vec<_> = misnamed(&members).into_iter().map(relative).collect();
    let unread: Vec<_> = unread.iter().map(relative).collect();
    let (mut rules, mut includes) = (Contents::new(), Contents::new());
    for (path, content) in strip_directory(members, &prefix, !has_rules) {
        if rules::is_rule_path(&path) {
            rules.insert(PathBuf::from(path), content);
        } else if content.len() <= MAX_RULESET_BYTES {
            includes.insert(PathBuf::from(path), content);
        }
    }
    let links = rules::skipped_links_file(links.iter().map(String::as_str));
    let misnamed = rules::skipped_extensions_file(misnamed.iter().map(String::as_str));
    let unread = rules::skipped_documents_file(unread.iter().map(String::as_str));
    for (path, records) in [links, misnamed, unread].into_iter().flatten() {
        rules.entry(PathBuf::from(path)).or_insert(records);
    }
    (rules, includes)
}

/// Returns the [`common_directory`] of the plain hash lists, or `None` if there are none.
///
/// Other lists do not count, because release 0.4 ignored them, and namespaces are part of the IDs of findings.
fn directory_of_plain_lists(members: &BTreeMap<String, Vec<u8>>) -> Option<String> {
    let plain = members.iter().filter(|(name, content)| rules::is_visible_path(name) && HashList::is_plain(content));
    let names: Vec<_> = plain.map(|(name, _)| name.as_str()).collect();
    (!names.is_empty()).then(|| common_directory(names.into_iter()).to_owned())
}

/// Removes `directory` from the names of its members. If `keeps_others` is true, the other members keep their names,
/// with a leading `_` if those are taken.
fn strip_directory(
    members: BTreeMap<String, Vec<u8>>,
    directory: &str,
    keeps_others: bool,
) -> BTreeMap<String, Vec<u8>> {
    let (inside, outside): (Vec<_>, Vec<_>) = members.into_iter().partition(|(name, _)| name.starts_with(directory));
    let mut stripped: BTreeMap<_, _> =
        inside.into_iter().map(|(name, content)| (name[directory.len()..].to_owned(), content)).collect();
    for (mut name, content) in outside.into_iter().filter(|(name, _)| keeps_others && rules::is_visible_path(name)) {
        while stripped.contains_key(&name) {
            name.insert(0, '_');
        }
        stripped.insert(name, content);
    }
    stripped
}

/// Makes the hash lists of an archive without rules load as rule files, by adding `.yar` to their names. Keeping their
/// own extension gives `a.csv` and `a.txt` different namespaces.
///
/// Also returns the documents that are skipped, because they cannot be used and other lists can.
fn name_hash_lists(mut members: BTreeMap<String, Vec<u8>>) -> (BTreeMap<String, Vec<u8>>, Vec<String>) {
    let (mut lists, mut unusable, mut unread) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
    let (mut json_lists, mut known) = (Vec::new(), BTreeSet::new());
    for (name, content) in members.iter().filter(|(name, _)| rules::is_visible_path(name)) {
        let parsed = match open_list(&format!("{name}.yar"), content) {
            Ok(None) => Some(HashList::parse(content)),
            Ok(Some(Opened::Text(text))) => Some(HashList::parse(&text)),
            Ok(Some(Opened::Document(reading))) => HashList::from_reading(&reading).ok().map(|list| Ok(Some(list))),
            Err(_) => None,
        };
        let Some(parsed) = parsed else {
            unread.push(name.clone());
            continue;
        };
        match parsed {
            Ok(None) => {}
            Ok(Some(list)) if list.is_json && !HashList::is_plain(content) => {
                json_lists.push((name.clone(), list.hashes))
            }
            Ok(Some(list)) => {
                known.extend(list.hashes.into_keys());
                lists.insert(name.clone());
            }
            Err(HashListError::TooManyHashes) => _ = lists.insert(name.clone()),
            Err(_) => _ = unusable.insert(name.clone()),
        }
    }
    for (name, hashes) in json_lists {
        // JSON often only repeats the other lists, which would double their findings.
        if hashes.keys().all(|hash| known.contains(hash)) {
            members.remove(&name);
        } else {
            lists.insert(name);
        }
    }
    // A README that quotes a hash must not fail the lists. Without any list, loading it explains what is wrong.
    let loaded = if lists.is_empty() { unusable.into_iter().chain(unread.drain(..)).collect() } else { lists };
    let rename = |name: String| if loaded.contains(&name) { format!("{name}.yar") } else { name };
    (members.into_iter().map(|(name, content)| (rename(name), content)).collect(), unread)
}

/// Guesses whether a member is a symbolic link to a rule file. ZIP stores a link's target as its content, so this
/// checks for content that looks like such a path.
fn is_link(content: &[u8]) -> bool {
    let is_path = |text: &&str| !text.contains(['\n', '{', '"']);
    let name = str::from_utf8(content).ok().filter(is_path).and_then(|text| text.rsplit('/').next());
    name.is_some_and(rules::is_rule_path)
}

/// Returns the members that look like links to a directory that is hidden or not in the archive. The rules of other
/// directories are loaded under their real paths.
fn unread_directory_links(members: &BTreeMap<String, Vec<u8>>) -> impl Iterator<Item = &String> {
    let is_read = |target: String| {
        let dir = format!("{target}/");
        let is_dir = members.range(dir.clone()..).next().is_some_and(|(name, _)| name.starts_with(&dir));
        target.is_empty() || members.contains_key(&target) || (is_dir && rules::is_visible_path(&target))
    };
    members.iter().filter_map(move |(name, content)| {
        let is_path = |text: &&str| text.starts_with(['.', '/']) && !text.contains(char::is_whitespace);
        let target = str::from_utf8(content).ok().filter(is_path)?;
        let is_candidate = rules::is_visible_path(name) && !rules::is_rule_path(name);
        (is_candidate && !resolve(name, target).is_some_and(is_read)).then_some(name)
    })
}

/// Returns the path in the archive that a link points to, or `None` if it points outside.
fn resolve(link: &str, target: &str) -> Option<String> {
    let mut names: Vec<_> = link.split('/').collect();
    names.pop();
    for name in target.split('/').filter(|name| !matches!(*name, "" | ".")) {
        if name == ".." {
            names.pop()?;
        } else {
            names.push(name);
        }
    }
    (!target.starts_with('/')).then(|| names.join("/"))
}

/// Returns the members that have the extension of another tool's rules, and whose base name no `include` directive has.
fn misnamed(members: &BTreeMap<String, Vec<u8>>) -> Vec<&String> {
    let mut found: Vec<_> = members.keys().filter(|name| rules::is_other_rule_path(name)).collect();
    if !found.is_empty() {
        let sources = members.iter().filter(|(name, _)| rules::is_rule_path(name) || rules::is_other_rule_path(name));
        let included: BTreeSet<String> = sources
            .flat_map(|(_, content)| rules::include_names(&String::from_utf8_lossy(&types::text::to_utf8(content))))
            .map(|name| base_name(&name).to_owned())
            .collect();
        found.retain(|name| !included.contains(base_name(name)));
    }
    found
}

fn members(bytes: &[u8]) -> Result<BTreeMap<String, Vec<u8>>, String> {
    let max_member_bytes = LIMITS.max_total_bytes;
    let options = archive::Options { limits: LIMITS, max_member_bytes, passwords: &[], is_expired: &|| false };
    let (mut members, mut error) = (BTreeMap::new(), None);
    // The limit does not count the holes of sparse files, but they take memory here.
    let mut member_bytes = 0;
    let report = archive::unpack(bytes, "rules.zip", &options, &mut |path: &[String], content: &[u8], _| {
        member_bytes += content.len() as u64;
        if member_bytes > LIMITS.max_total_bytes {
            return ControlFlow::Break(ArchiveProblem::TotalSizeLimit);
        }
        let name = path.concat();
        if name.split('/').any(|part| matches!(part, "" | "." | "..")) {
            error.get_or_insert(format!("the ZIP archive has a member with the invalid path {name:?}"));
        } else if !name.starts_with(MACOS_METADATA) && members.insert(name.clone(), content.to_vec()).is_some() {
            error.get_or_insert(format!("the ZIP archive has two members named {name:?}"));
        }
        ControlFlow::Continue(())
    });
    let report = report.ok_or("the file is not a valid ZIP archive")?;
    // Ignore nested archives, as `dragnet rules push` ignores archives in a directory.
    match report.problems.iter().find(|unopened| unopened.problem != ArchiveProblem::DepthLimit) {
        Some(unopened) => Err(format!("failed to unpack the ZIP archive: {unopened}")),
        None => error.map_or(Ok(members), Err),
    }
}

/// Returns the top-level directory that contains all of the paths, with a trailing slash. Returns an empty string if
/// there is none.
///
/// The caller strips this directory, because its name often includes a version or commit ID. Keeping it would change
/// every rule's namespace with each update.
fn common_directory<'a>(mut paths: impl Iterator<Item = &'a str>) -> &'a str {
    let first = paths.next().unwrap_or_default();
    let directory = first.find('/').map_or("", |at| &first[..=at]);
    if paths.all(|path| path.starts_with(directory)) { directory } else { "" }
}
