//! Runs single steps of compiling a bundle, for a caller that loads and compiles the rules itself.

use std::path::PathBuf;

use scanner::{bundle::Selected, document::File};

use super::{Contents, LISTED_FILES, list, lists, open_list, zip};

/// Answers [`scanner::bundle::unpack_rules`].
pub(crate) fn serve_unpack_rules(File { name, bytes }: File) -> Result<Option<Selected>, String> {
    // The namespace of an archive's only member is the archive's name, and the IDs of findings depend on that.
    if open_list(&name, &bytes).is_ok() {
        return Ok(None);
    }
    let Some((rules, includes)) = zip::unpack_rules(&bytes)? else { return Ok(None) };
    let mut lists = Vec::new();
    for path in lists::select(&includes, true).files.keys() {
        let path = path.strip_prefix(lists::NAMESPACE_PREFIX).unwrap_or(path);
        lists.push(path.with_extension("").display().to_string());
    }
    let mut warnings = Vec::new();
    if !lists.is_empty() {
        let names = list(lists.into_iter(), LISTED_FILES, ", ");
        warnings.push(format!("hash lists beside rule files are not loaded: {names}; extract a list to load it"));
    }
    Ok(Some(Selected { rules: to_files(rules), includes: to_files(includes), warnings }))
}

/// Answers [`scanner::bundle::select_lists`].
pub(crate) fn serve_select_lists(files: Vec<File>) -> Selected {
    let others: Contents = files.into_iter().map(|file| (PathBuf::from(file.name), file.bytes)).collect();
    let lists = lists::select(&others, true);
    Selected { rules: to_files(lists.files), includes: to_files(others), warnings: lists.messages }
}

fn to_files(contents: Contents) -> Vec<File> {
    contents.into_iter().map(|(path, bytes)| File { name: path.display().to_string(), bytes }).collect()
}
