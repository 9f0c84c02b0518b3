//! `KV.CHANGES`, which lists the keys that differ between two open versions of a dataset.
//!
//! A comparison reads both versions in full, so it runs in slices. After each slice the request returns to the end of
//! the scan queue, and its progress waits in the session.

use std::{ops::ControlFlow, sync::Arc};

use resp::Request;
use telemetry::chain;

use super::{Flow, Lane, executor::Context, kv::NO_SUCH_DATASET};
use crate::catalog::{Version, VersionShard};

/// Maximum number of keys in a reply.
const MAX_CHANGES: usize = 100_000;
/// Number of keys to compare before other requests get the thread. That takes about 10 ms in memory.
const SLICE_KEYS: usize = 32 * 1024;

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error("version {version:?} is not open; only the served and the previous version can be compared")]
    NotOpen { version: String },
    #[error("the versions have different shards")]
    Resharded,
    #[error("more than {MAX_CHANGES} keys differ")]
    TooMany,
    #[error("failed to compare the versions")]
    Read(#[from] shard::Error),
}

/// A comparison in progress.
pub(crate) struct Comparison {
    versions: [Arc<Version>; 2],
    /// The position of the shard being compared.
    shard: usize,
    /// The key at which to resume in that shard.
    next_key: Vec<u8>,
    /// The differing keys so far, without the dataset's prefix.
    keys: Vec<Vec<u8>>,
    key_bytes: usize,
}

/// Handles `KV.CHANGES dataset version version`. Replies with the keys of this server's shards that only one version
/// has, or whose values differ.
pub(super) fn changes(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    // A transaction restarts whenever it returns to the queue.
    if context.session.transaction.is_some() {
        return context.error("ERR KV.CHANGES inside MULTI is not allowed");
    }
    if let Some(flow) = context.require_lane(Lane::ScanPool) {
        return flow;
    }
    let shared = context.shared;
    let Some(dataset) = request.get(1).and_then(|name| shared.catalog.index_of(name)) else {
        return context.error(NO_SUCH_DATASET);
    };
    let comparison = match context.session.comparison.take() {
        Some(comparison) => Ok(comparison),
        None => Comparison::start(context, dataset, request).map(Box::new),
    };
    let comparison = match comparison.and_then(|mut comparison| comparison.advance().map(|()| comparison)) {
        Ok(comparison) => comparison,
        Err(error) => return context.error(format!("ERR {}", chain(&error))),
    };
    if comparison.key_bytes > shared.settings.output_limit {
        return Flow::OutputLimit;
    }
    if !comparison.is_complete() {
        context.session.comparison = Some(comparison);
        return Flow::NeedsScan;
    }
    let prefix = shared.catalog.specs()[dataset].prefix.as_slice();
    let start = context.out.len();
    let mut reply = context.reply();
    reply.array(comparison.keys.len());
    for key in &comparison.keys {
        reply.bulk(&[prefix, key].concat());
    }
    context.check_reply_limit(start).unwrap_or(Flow::Done)
}

impl Comparison {
    fn start(context: &Context<'_>, dataset: usize, request: Request<'_>) -> Result<Self, Error> {
        let open = |argument: usize| {
            let version = String::from_utf8_lossy(request.get(argument).unwrap_or_default());
            let opened = version.parse().ok().and_then(|id| context.shared.catalog.opened(dataset, id));
            opened.ok_or_else(|| Error::NotOpen { version: version.chars().take(80).collect() })
        };
        let old = open(2)?;
        let new = open(3)?;
        if !old.all_shards().iter().map(VersionShard::slots).eq(new.all_shards().iter().map(VersionShard::slots)) {
            return Err(Error::Resharded);
        }
        if old.keys().abs_diff(new.keys()) > MAX_CHANGES as u64 {
            return Err(Error::TooMany);
        }
        Ok(Self { versions: [old, new], shard: 0, next_key: Vec::new(), keys: Vec::new(), key_bytes: 0 })
    }

    fn is_complete(&self) -> bool {
        self.shard == self.versions[0].all_shards().len()
    }

    /// Compares the next slice of keys.
    fn advance(&mut self) -> Result<(), Error> {
        let Self { versions, shard, next_key, keys, key_bytes } = self;
        let digests = versions.each_ref().map(|version| Some(version.manifest()?.shards.get(*shard)?.content_digest));
        let is_unchanged = digests[0].is_some() && digests[0] == digests[1];
        let progress = match versions.each_ref().map(|version| version.all_shards()[*shard].shard()) {
            [Some(old), Some(new)] if !is_unchanged => old.compare(new, next_key, SLICE_KEYS, |key| {
                *key_bytes += key.len();
                keys.push(key.to_vec());
            })?,
            _ => ControlFlow::Continue(()),
        };
        match progress {
            ControlFlow::Break(key) => *next_key = key,
            ControlFlow::Continue(()) => {
                *shard += 1;
                next_key.clear();
            }
        }
        if keys.len() > MAX_CHANGES { Err(Error::TooMany) } else { Ok(()) }
    }
}
