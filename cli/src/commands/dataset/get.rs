//! `dragnet dataset get`: looks up a key directly in a dataset's files.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    path::Path,
};

use anyhow::{Result, bail};
use dataset::{Manifest, Repository, SlotHasher, VersionId, build::is_hash};
use serde_json::json;
use shard::{OpenOptions, Shard};

use super::{open, resolve_version, verify};
use crate::{commands::Context, render::escape_bytes};

/// Maximum number of bytes printed for a binary value.
const MAX_PRINTED_BYTES: usize = 1 << 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Reads the dataset directly, so it shows what a server should return. Give the key without the dataset's prefix. For \
a remote dataset, the key's shard is downloaded first; use a server for frequent lookups.

Examples:
  dragnet dataset get file:///srv/datasets/packages 5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef
  dragnet dataset get file:///srv/datasets/packages somekey --version 000006-77aa01c3 --json")]
pub struct Args {
    /// Dataset URL: file:///absolute/path or s3://bucket/path
    url: String,
    /// Key to look up. A hash is found in upper or lower case
    key: String,
    /// Version to read [default: the pinned or announced version]
    #[arg(long)]
    version: Option<VersionId>,
}

pub(super) async fn run(args: Args, ctx: &mut Context) -> Result<()> {
    let Args { url, key, version } = args;
    let repository = open(&url)?;
    let version = resolve_version(&repository, version).await?;
    let manifest = repository.manifest(&version).await?;
    let found = find(&repository, &manifest, &key, ctx.out.is_json()).await?;
    let slot = SlotHasher::new(&manifest.key_prefix).slot(found.as_ref().map_or(&key, |(key, _)| key).as_bytes());
    let entry = manifest.shard_of(slot);
    let Some((key, value)) = found else {
        bail!("version {version} has no key {key:?} (hash slot {slot}, shard {})", entry.index)
    };
    if ctx.out.is_json() {
        let text = std::str::from_utf8(&value).ok();
        return ctx.out.value(&json!({
            "key": key, "version": version, "slot": slot, "shard": entry.index, "bytes": value.len(),
            "value": text, "value_hex": text.is_none().then(|| escape_bytes(&value, MAX_PRINTED_BYTES)),
        }));
    }
    match std::str::from_utf8(&value) {
        // Redirected output gets the stored bytes without escaping.
        Ok(text) if !ctx.out.is_terminal() => ctx.out.raw(format!("{text}\n").as_bytes()),
        Ok(text) => ctx.out.line(text),
        Err(_) => ctx.out.line(escape_bytes(&value, MAX_PRINTED_BYTES)),
    }
}

/// Returns the key as it is stored, and its value. A hash is tried as given, then in lower and upper case.
async fn find(
    repository: &Repository,
    manifest: &Manifest,
    key: &str,
    json: bool,
) -> Result<Option<(String, Vec<u8>)>> {
    let mut spellings = vec![key.to_owned()];
    if is_hash(key.as_bytes()) {
        spellings.extend([key.to_ascii_lowercase(), key.to_ascii_uppercase()].into_iter().filter(|other| other != key));
    }
    // The spellings may be in different shards. Each is downloaded at most once.
    let mut shards = BTreeMap::new();
    for spelling in spellings {
        let index = manifest.shard_of(SlotHasher::new(&manifest.key_prefix).slot(spelling.as_bytes())).index;
        let local = match shards.entry(index) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(verify::local_shard(repository, manifest, index, json).await?),
        };
        let dir = local.dir.clone();
        let lookup_key = spelling.clone();
        if let Some(value) = tokio::task::spawn_blocking(move || read(&dir, lookup_key.as_bytes())).await?? {
            return Ok(Some((spelling, value)));
        }
    }
    Ok(None)
}

/// Reads a key's value from the shard in `dir`.
fn read(dir: &Path, key: &[u8]) -> Result<Option<Vec<u8>>> {
    let options = OpenOptions { verify_checksums: true, ..OpenOptions::default() };
    let shard = Shard::open(dir, &options)?;
    let value = shard.get(key, |value| value.map(<[u8]>::to_vec))?;
    // Servers use a different lookup path. Check that it returns the same value.
    shard.locator_checker().check(key, value.as_deref())?;
    Ok(value)
}
