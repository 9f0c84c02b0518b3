//! `dragnet dataset list`: lists a dataset's versions and their states.

use anyhow::Result;
use dataset::{Announcement, KeyLoss, Manifest, VersionId};
use serde_json::json;

use super::open;
use crate::{
    commands::Context,
    render::{Align, Table, bytes, count, plural, utc},
};

pub(super) async fn run(url: &str, ctx: &mut Context) -> Result<()> {
    let repository = open(url)?;
    let announcement = repository.announcement().await?;
    let versions = repository.versions().await?;
    if versions.is_empty() && !ctx.out.is_json() {
        return ctx.out.line(format!(
            "no versions at {url}; check the URL, or create the first one with `dragnet dataset build --to {url}`"
        ));
    }
    let right = Align::Right;
    let mut table = Table::new(&[
        ("version", Align::Left),
        ("keys", right),
        ("size", right),
        ("shards", right),
        ("built", Align::Left),
        ("state", Align::Left),
    ]);
    for version in versions.into_iter().rev() {
        // An unreadable manifest must not hide the other versions.
        let manifest = repository.manifest(&version).await;
        let state = state(&announcement, version);
        if ctx.out.is_json() {
            ctx.out.value(&to_json(version, &manifest, &announcement, &state))?;
            continue;
        }
        match manifest {
            Ok(manifest) => table.row([
                version.to_string(),
                count(manifest.keys),
                bytes(manifest.file_bytes()),
                count(manifest.shards.len() as u64),
                utc(manifest.created_at_ms.0),
                state,
            ]),
            Err(error) => {
                let blank = || "-".to_owned();
                let state = format!("unusable: {:#}", anyhow::Error::new(error));
                table.row([version.to_string(), blank(), blank(), blank(), blank(), state]);
            }
        }
    }
    if ctx.out.is_json() { Ok(()) } else { ctx.out.styled(table) }
}

fn to_json(
    version: VersionId,
    manifest: &Result<Manifest, dataset::Error>,
    announcement: &Announcement,
    state: &str,
) -> serde_json::Value {
    let readable = manifest.as_ref().ok();
    json!({
        "version": version,
        "state": state,
        "target": announcement.target() == Some(version),
        "bad": announcement.bad.get(&version),
        "key_loss": announcement.key_loss(version),
        "keys": readable.map(|manifest| manifest.keys),
        "bytes": readable.map(|manifest| manifest.bytes),
        "file_bytes": readable.map(Manifest::file_bytes),
        "shards": readable.map(|manifest| manifest.shards.len()),
        "created_at_ms": readable.map(|manifest| manifest.created_at_ms),
        "content_digest": readable.map(|manifest| manifest.content_digest),
        "error": manifest.as_ref().err().map(ToString::to_string),
    })
}

/// Returns the version's states, separated by commas: any of `pinned`, `announced`, `previous`, `bad: REASON` and
/// `unconfirmed: KEY COUNTS`.
pub(super) fn state(announcement: &Announcement, version: VersionId) -> String {
    let mut states = Vec::new();
    if announcement.pin == Some(version) {
        states.push("pinned".to_owned());
    }
    if announcement.version == Some(version) {
        states.push("announced".to_owned());
    }
    if announcement.previous == Some(version) {
        states.push("previous".to_owned());
    }
    if let Some(bad) = announcement.bad.get(&version) {
        states.push(format!("bad: {}", bad.reason));
    }
    if let Some(key_loss) = announcement.key_loss(version) {
        states.push(format!("unconfirmed: {}", describe_key_loss(key_loss)));
    }
    states.join(", ")
}

pub(super) fn describe_key_loss(KeyLoss { previous_keys, keys }: KeyLoss) -> String {
    format!("{} instead of {}", plural(keys, "key"), count(previous_keys))
}
