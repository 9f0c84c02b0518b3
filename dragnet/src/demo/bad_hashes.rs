//! The demo's list of bad hashes. Its second version adds one of the story's files, and withdraws another.

use std::fs;

use anyhow::{Context as _, Result};
use dataset::VersionId;
use serde_json::json;
use types::Digest;

use super::{datasets::Dataset, story::Story};

pub(super) const NAME: &str = "bad-hashes";
/// The ruleset that the cluster creates for the sets that are declared bad.
pub(super) const RULESET: &str = "known-bad";
/// Number of listed hashes that no host has.
const UNSEEN_HASHES: u32 = 99;

/// Builds and announces the version with this number. Of the story's files, it lists only the one at `path`.
pub(super) async fn publish(dataset: &Dataset, number: u32, story: &Story, path: &str) -> Result<VersionId> {
    let mut hashes = vec![story.sha256(path)?];
    hashes.extend((0..UNSEEN_HASHES).map(|sample| Digest::of(format!("sample {sample}").as_bytes())));
    let row = |hash: &Digest| json!({ "sha256": hash.to_string(), "family": "Tin Lantern" }).to_string();
    let rows: Vec<_> = hashes.iter().map(row).collect();
    let input = dataset.input_path(number);
    fs::write(&input, rows.join("\n")).with_context(|| format!("failed to write {}", input.display()))?;
    let version = dataset.build(&input).await?;
    dataset.announce(version).await?;
    Ok(version)
}
