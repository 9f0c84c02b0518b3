//! Hashes the source of this crate and of `types` into `DRAGNET_ANALYZER_VERSION`, so that any change invalidates
//! cached results.

use std::{
    fs,
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::Path,
};

fn main() -> io::Result<()> {
    let mut hasher = DefaultHasher::new();
    env!("CARGO_PKG_VERSION").hash(&mut hasher);
    for dir in ["src", "../types/src"] {
        hash(Path::new(dir), &mut hasher)?;
        println!("cargo:rerun-if-changed={dir}");
    }
    println!("cargo:rustc-env=DRAGNET_ANALYZER_VERSION={:016x}", hasher.finish());
    Ok(())
}

fn hash(path: &Path, hasher: &mut DefaultHasher) -> io::Result<()> {
    if !path.is_dir() {
        fs::read(path)?.hash(hasher);
        return Ok(());
    }
    let mut entries = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    entries.sort();
    entries.iter().try_for_each(|path| hash(path, hasher))
}
