//! Groups the files of a listing into RocksDB databases and backups, each of which is one source.
//!
//! A database is a directory with a `CURRENT` file. A backup is a directory of RocksDB's `BackupEngine`, with
//! `meta/<number>` and `private/`. Only the outermost one counts, because checkpoints are often kept inside a database.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    mem,
    path::{Path, PathBuf},
};

use super::{Found, ListError, partitioned};
use crate::build::{DatabaseFile, Format, SourceFile};

/// The file that names a database's current manifest.
pub(crate) const CURRENT: &str = "CURRENT";
/// The subdirectories of a backup directory.
const BACKUP_DIRS: [&str; 4] = ["meta", "private", "shared", "shared_checksum"];

type Dirs<'a> = BTreeSet<&'a Path>;

#[derive(Clone, Copy)]
enum Kind {
    Database,
    Backup,
}

/// The databases and backups of a listing, by their relative paths.
struct Roots(BTreeMap<PathBuf, Kind>);

/// Returns one source for each database, sorted by path. Removes the files that are not read, such as `LOG`, from
/// `found`, so that changes to them do not count as changes to the source.
pub(super) fn databases(found: &mut Found, partitions: Option<u16>) -> Result<Vec<SourceFile>, ListError> {
    // Other empty objects may be the placeholders of directories.
    found.empty.retain(|name| is_database_file(name) || backup_dir_of(name).is_some());
    let roots = Roots::find(found.files.iter().map(|file| &file.name).chain(&found.empty));
    if !found.is_dir || roots.0.is_empty() {
        return Err(ListError::NotRocksDb { path: found.root.clone() });
    }
    let mut databases = BTreeMap::<PathBuf, Vec<DatabaseFile>>::new();
    for file in mem::take(&mut found.files) {
        let (dir, kind) =
            roots.outermost(&file.name).ok_or_else(|| ListError::OutsideDatabase { file: file.path.clone() })?;
        if let Some(name) = kind.member_name(dir, &file.name) {
            let member = DatabaseFile { name, path: file.path.clone(), object: file.object.clone(), is_empty: false };
            databases.entry(dir.to_owned()).or_default().push(member);
            found.files.push(file);
        }
    }
    for empty in &found.empty {
        if let Some((dir, kind)) = roots.outermost(empty)
            && let Some(name) = kind.member_name(dir, empty)
        {
            let member = DatabaseFile { name, path: found.path_of(empty), object: None, is_empty: true };
            databases.entry(dir.to_owned()).or_default().push(member);
        }
    }
    let mut sources = Vec::new();
    for (dir, members) in databases {
        let path = found.path_of(&dir);
        let shard = partitions.map(|shards| partitioned::shard_of(&dir, &path, shards)).transpose()?;
        sources.push(SourceFile { shard, members, ..SourceFile::new(path, Format::RocksDb) });
    }
    Ok(sources)
}

impl Roots {
    fn find<'a>(names: impl Iterator<Item = &'a PathBuf>) -> Self {
        let (mut databases, mut with_meta, mut with_private) = (Dirs::new(), Dirs::new(), Dirs::new());
        for name in names {
            databases.extend(name.parent().filter(|_| name.ends_with(CURRENT)));
            with_meta.extend(backup_dir_of(name));
            with_private
                .extend(name.ancestors().skip(1).filter(|dir| dir.ends_with("private")).filter_map(Path::parent));
        }
        let mut roots: BTreeMap<_, _> =
            with_meta.intersection(&with_private).map(|&dir| (dir.to_owned(), Kind::Backup)).collect();
        roots.extend(databases.into_iter().map(|dir| (dir.to_owned(), Kind::Database)));
        Self(roots)
    }

    /// Returns the outermost database or backup that holds the file `name`.
    fn outermost(&self, name: &Path) -> Option<(&Path, Kind)> {
        let (dir, kind) = name.ancestors().skip(1).filter_map(|dir| self.0.get_key_value(dir)).last()?;
        Some((dir.as_path(), *kind))
    }
}

impl Kind {
    /// Returns the path of `file` relative to `dir`, or `None` if the file is not needed to read the records.
    fn member_name(self, dir: &Path, file: &Path) -> Option<PathBuf> {
        let name = file.strip_prefix(dir).ok()?;
        let is_member = match self {
            Self::Database => file.parent() == Some(dir) && is_database_file(name),
            Self::Backup => BACKUP_DIRS.iter().any(|subdir| name.starts_with(subdir)),
        };
        is_member.then(|| name.to_owned())
    }
}

/// Returns whether the last component of `path` names a file that is needed to read a database. `LOCK` and
/// `IDENTITY` count, because they tell a database from a checkpoint.
fn is_database_file(path: &Path) -> bool {
    let name = path.file_name().and_then(OsStr::to_str).unwrap_or_default();
    match name.split_once(['-', '.']) {
        Some(("MANIFEST" | "OPTIONS", number) | (number, "sst" | "ldb" | "blob" | "log")) => is_number(number),
        Some(_) => false,
        None => matches!(name, CURRENT | "LOCK" | "IDENTITY"),
    }
}

/// Returns `DIR` if `name` is `DIR/meta/<number>`, the description of a backup.
fn backup_dir_of(name: &Path) -> Option<&Path> {
    let meta = name.parent().filter(|dir| dir.ends_with("meta"))?;
    meta.parent().filter(|_| name.file_name().and_then(OsStr::to_str).is_some_and(is_number))
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}
