//! `dragnet dataset get`: looks up a key directly in a dataset's files.

use anyhow::{Result, bail};
use dataset::{SlotHasher, VersionId};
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
    /// Key to look up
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
    let slot = SlotHasher::new(&manifest.key_prefix).slot(key.as_bytes());
    let entry = manifest.shard_of(slot);
    let local = verify::local_shard(&repository, &manifest, entry.index, ctx.out.is_json()).await?;
    let (dir, lookup_key) = (local.dir.clone(), key.clone());
    let value = tokio::task::spawn_blocking(move || {
        let options = OpenOptions { verify_checksums: true, ..OpenOptions::default() };
        let shard = Shard::open(&dir, &options)?;
        let value = shard.get(lookup_key.as_bytes(), |value| value.map(<[u8]>::to_vec))?;
        // Servers use a different lookup path. Check that it returns the same value.
        shard.locator_checker().check(lookup_key.as_bytes(), value.as_deref())?;
        anyhow::Ok(value)
    })
    .await??;
    let Some(value) = value else {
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
