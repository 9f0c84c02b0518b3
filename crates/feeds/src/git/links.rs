//! Follows the symbolic links of a commit.
//!
//! Links are resolved among the commit's own paths, never in a file system. A link therefore reaches nothing that its
//! author could not have copied to the same place.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::output::{Blob, Entries};

/// Maximum number of links whose targets are read. With [`MAX_TARGET_BYTES`], that is at most 40 MiB.
const MAX_LINKS: usize = 10_000;
const MAX_TARGET_BYTES: usize = 4096;
/// Maximum number of links in the resolution of one path. It ends loops.
const MAX_HOPS: usize = 8;
/// Maximum number of entries in linked directories. With [`MAX_NAME_BYTES`], their names grow by at most 50 MB.
const MAX_LINKED_ENTRIES: usize = 100_000;
/// Maximum length of the name of a link that is followed.
const MAX_NAME_BYTES: usize = 512;

/// The files of a commit, after following the links below a feed's path.
pub(super) struct Followed {
    /// The feed's path, without links in it.
    pub(super) path: String,
    /// The regular files. A linked file outside the feed's path is also listed under the link's path.
    pub(super) files: Vec<Blob>,
    /// The submodules and the links that cannot be followed, relative to the feed's path.
    pub(super) skipped: Vec<String>,
}

enum Node {
    File(Blob),
    /// A symbolic link and its target.
    Link(String),
    /// A submodule, or a link whose target was not read.
    Opaque,
}

/// Returns the links whose targets [`follow`] needs.
pub(super) fn to_read(entries: &Entries) -> Vec<Blob> {
    entries.links.iter().filter(|link| link.bytes <= MAX_TARGET_BYTES).take(MAX_LINKS).cloned().collect()
}

/// Follows the links in and below `path`. `targets` has the contents of the links, by path.
pub(super) fn follow(entries: Entries, targets: &BTreeMap<String, Vec<u8>>, path: &str) -> Followed {
    let link = |link: Blob| match targets.get(&link.path) {
        Some(target) => (link.path, Node::Link(String::from_utf8_lossy(target).into_owned())),
        None => (link.path, Node::Opaque),
    };
    let mut nodes: BTreeMap<_, _> = entries.links.into_iter().map(link).collect();
    nodes.extend(entries.submodules.into_iter().map(|path| (path, Node::Opaque)));
    nodes.extend(entries.files.iter().map(|file| (file.path.clone(), Node::File(file.clone()))));
    let tree = Tree(nodes);

    let path = path.trim_matches('/');
    let path = tree.resolve(path).unwrap_or_else(|| path.to_owned());
    let mut walk = Walk::new(&tree, &path);
    walk.visit_dir("", &path);
    // Follow links last, so that a file is listed under its real name.
    while let Some((name, link)) = walk.links.pop_front() {
        walk.visit_link(name, link);
    }
    let Walk { linked, skipped, .. } = walk;
    let mut files = entries.files;
    files.extend(linked.into_iter().map(|file| Blob { path: join(&path, &file.path), ..file }));
    Followed { path, files, skipped }
}

/// The entries of a commit, by path. Directories are implied.
struct Tree(BTreeMap<String, Node>);

impl Tree {
    /// Returns `path` without links, `.` and `..`. Returns `None` if it leaves the repository or loops.
    fn resolve(&self, path: &str) -> Option<String> {
        let mut pending: Vec<&str> = path.rsplit('/').collect();
        let (mut resolved, mut hops) = (String::new(), 0);
        while let Some(name) = pending.pop() {
            match name {
                "" | "." => {}
                ".." if resolved.is_empty() => return None,
                ".." => resolved.truncate(resolved.rfind('/').unwrap_or(0)),
                name => {
                    let next = join(&resolved, name);
                    match self.0.get(&next) {
                        Some(Node::Link(target)) if target.starts_with('/') || hops == MAX_HOPS => return None,
                        Some(Node::Link(target)) => {
                            hops += 1;
                            pending.extend(target.rsplit('/'));
                        }
                        Some(Node::Opaque) => return None,
                        Some(Node::File(_)) => resolved = next,
                        None if self.below(&next).next().is_some() => resolved = next,
                        None => return None,
                    }
                }
            }
        }
        Some(resolved)
    }

    /// Returns the entries below a directory, each with its full path and its path relative to the directory.
    fn below<'t>(&'t self, dir: &str) -> impl Iterator<Item = (&'t str, &'t str, &'t Node)> + use<'t> {
        let prefix = join(dir, "");
        let entries = self.0.range(prefix.clone()..);
        entries.map_while(move |(path, node)| Some((path.as_str(), path.strip_prefix(prefix.as_str())?, node)))
    }
}

/// A walk of the feed's directory. Each entry is visited once. Its *name* is relative to that directory.
struct Walk<'t> {
    tree: &'t Tree,
    root: &'t str,
    visited_dirs: BTreeSet<String>,
    visited: BTreeSet<&'t str>,
    /// The names and full paths of the links that have not been followed yet.
    links: VecDeque<(String, &'t str)>,
    /// The files that were reached through links, by name.
    linked: Vec<Blob>,
    skipped: Vec<String>,
}

impl<'t> Walk<'t> {
    fn new(tree: &'t Tree, root: &'t str) -> Self {
        let (visited_dirs, visited, links) = (BTreeSet::new(), BTreeSet::new(), VecDeque::new());
        Self { tree, root, visited_dirs, visited, links, linked: Vec::new(), skipped: Vec::new() }
    }

    /// Visits the entries below `dir`. `dir_name` is empty for the feed's own directory.
    fn visit_dir(&mut self, dir_name: &str, dir: &str) {
        if !self.visited_dirs.insert(dir.to_owned()) {
            return;
        }
        for (path, relative, node) in self.tree.below(dir) {
            if !rules::is_visible_path(relative) || !self.visited.insert(path) {
                continue;
            }
            if !dir_name.is_empty() && self.linked.len() + self.skipped.len() >= MAX_LINKED_ENTRIES {
                return self.skipped.push(dir_name.to_owned());
            }
            let name = join(dir_name, relative);
            match node {
                Node::File(_) if dir_name.is_empty() => {}
                Node::File(file) => self.linked.push(Blob { path: name, ..file.clone() }),
                Node::Link(_) => self.links.push_back((name, path)),
                Node::Opaque => self.skipped.push(name),
            }
        }
    }

    fn visit_link(&mut self, name: String, link: &str) {
        let tree = self.tree;
        let Some(target) = tree.resolve(link).filter(|_| name.len() <= MAX_NAME_BYTES) else {
            return self.skipped.push(name);
        };
        match tree.0.get(&target) {
            Some(Node::File(file)) => {
                let is_rule_file = |path: &str| path.rsplit('/').next().is_some_and(rules::is_rule_path);
                // A rule file with several paths is loaded once.
                if !is_rule_file(&name) || !is_rule_file(&target) || self.visited.insert(&file.path) {
                    self.linked.push(Blob { path: name, ..file.clone() });
                }
            }
            // A link to a parent of the feed's directory is a loop, and would add all of that parent's rules.
            _ if target != self.root && self.root.starts_with(&join(&target, "")) => self.skipped.push(name),
            _ => self.visit_dir(&name, &target),
        }
    }
}

fn join(dir: &str, name: &str) -> String {
    if dir.is_empty() { name.to_owned() } else { format!("{dir}/{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILES: [&str; 5] = ["yara/a.yar", "yara/.data/h.yar", "third/x.yar", "third/sub/y.yar", "other/z.yar"];

    /// Returns the resolved path, the linked files as `PATH=TARGET`, and the skipped names.
    fn run(path: &str, links: &[(&str, &str)]) -> (String, Vec<String>, Vec<String>) {
        let blob = |path: &str| Blob { path: path.to_owned(), id: path.to_owned(), bytes: 1 };
        let entries = Entries {
            files: FILES.map(blob).into(),
            links: links.iter().map(|(path, _)| blob(path)).collect(),
            submodules: vec!["third/module".to_owned()],
        };
        let targets = links.iter().map(|(path, target)| ((*path).to_owned(), target.as_bytes().to_vec())).collect();
        let Followed { path, files, skipped } = follow(entries, &targets, path);
        (path, files[FILES.len()..].iter().map(|file| format!("{}={}", file.path, file.id)).collect(), skipped)
    }

    #[test]
    fn linked_files_are_listed_once() {
        let links = [
            ("yara/alias.yar", "a.yar"),
            ("yara/data", ".data"),
            ("yara/self", "."),
            ("yara/vendor", "../third/"),
            ("yara/vendor2", "vendor/sub"),
            ("third/z.yar", "../other/z.yar"),
            ("rules", "yara"),
        ];
        let (path, linked, skipped) = run("rules/", &links);
        let expected = [
            "yara/data/h.yar=yara/.data/h.yar",
            "yara/vendor/sub/y.yar=third/sub/y.yar",
            "yara/vendor/x.yar=third/x.yar",
            "yara/vendor/z.yar=other/z.yar",
        ];
        assert_eq!(path, "yara");
        assert_eq!(linked, expected);
        assert_eq!(skipped, ["vendor/module"]);
    }

    #[test]
    fn links_that_leave_the_commit_or_loop_are_skipped() {
        for target in ["/third", "../../third", "missing", "link", "..", "../third/module/rules"] {
            let (_, linked, skipped) = run("yara", &[("yara/link", target)]);
            assert_eq!((linked, skipped), (Vec::new(), vec!["link".to_owned()]), "{target}");
        }
    }
}
