//! One pass over the findings objects, which yields each finding once, even while hunts replace the objects.
//!
//! A pass yields findings in the order of [`Presence`]: current, gone, carried and kept. A finding can be in several of
//! these phases, for example if its file was touched or restored, and the first wins. If an object was replaced and
//! deleted since it was listed, the pass lists the objects again and reads those that are new.

use std::collections::{HashMap, HashSet};

use findings::{Finding, FindingId, Presence};
use futures::future::BoxFuture;
use protocol::v1;

use super::{
    Download, Filter, ObjectReader, ReadSummary, RuleNames,
    download::object_key,
    is_lost_object,
    outline::{Plan, Plans},
    read::Row,
    read_ahead::ReadAhead,
};
use crate::{Cluster, Error, Result, next_message};

/// Maximum number of times that a pass lists the objects again.
const MAX_RELISTS: usize = 8;
/// Maximum number of objects that are examined to fill a batch. It bounds the delay before the first findings.
const MAX_LOOK_AHEAD: usize = 1_024;

/// The findings of one object that a [`Pass`] has not yielded before.
#[derive(Debug)]
pub struct Batch {
    /// The object's storage key.
    pub key: String,
    /// The ID of the object's corpus and the ordinal of its segment.
    pub segment: (u32, u32),
    pub findings: Vec<Finding>,
    pub presence: Presence,
    /// Whether this is the object's last batch.
    pub is_last: bool,
}

/// A reader of the findings that match a filter. Holds the ID of each finding, which takes about 30 bytes.
pub struct Pass<'a> {
    filter: &'a Filter,
    request: v1::ListFindingsRequest,
    /// The leader's latest listing, with the key of each object.
    objects: Vec<(String, v1::FindingsObject)>,
    /// Position of the next object in `objects`.
    next: usize,
    read_ahead: ReadAhead,
    /// Valid for the current phase and listing.
    plans: Plans,
    relists: usize,
    /// The findings that are being read.
    phase: Presence,
    /// The keys of the objects that have been handled since `phase` changed.
    done: HashSet<String>,
    /// The objects that were missing or corrupt since the last listing.
    lost: Vec<(String, v1::FindingsObject, Error)>,
    /// The keys of the objects that count as skipped.
    skipped: HashSet<String>,
    /// The findings that have been handled, and whether each is in an archive member.
    seen: HashMap<FindingId, bool>,
    /// The first phase in which each finding is gone for a reason other than a touch.
    ended: HashMap<FindingId, Presence>,
    /// For each object with gone files, the phase and ID of their findings that match the filter.
    gone: HashMap<String, Vec<(Presence, FindingId)>>,
    summary: ReadSummary,
}

impl<'a> Pass<'a> {
    /// Lists the objects of the client's tenant, and starts a pass over them.
    pub fn start<'b>(cluster: &'b Cluster, filter: &'a Filter) -> BoxFuture<'b, Result<Self>>
    where
        'a: 'b,
    {
        Box::pin(async move { Self::over(list_objects(cluster, filter).await?, cluster.tenant().to_string(), filter) })
    }

    /// Starts a pass over objects that were listed for `tenant`, which is empty for all tenants.
    pub fn over(objects: Vec<v1::FindingsObject>, tenant: String, filter: &'a Filter) -> Result<Self> {
        Ok(Self {
            filter,
            request: request(tenant, filter),
            objects: with_keys(objects)?,
            next: 0,
            read_ahead: ReadAhead::default(),
            plans: Plans::default(),
            relists: 0,
            phase: Presence::Current,
            done: HashSet::new(),
            lost: Vec::new(),
            skipped: HashSet::new(),
            seen: HashMap::new(),
            ended: HashMap::new(),
            gone: HashMap::new(),
            summary: ReadSummary::default(),
        })
    }

    /// Skips the listed objects that `is_needed` rejects, unless the pass has to list again. Call this before the first
    /// batch.
    pub fn retain(&mut self, is_needed: impl Fn(&v1::FindingsObject) -> bool) {
        self.objects.retain(|(_, object)| is_needed(object));
    }

    /// Returns the next batch, or `None` at the end. The batches of one segment are consecutive.
    pub fn next<'b>(&'b mut self, reader: &'b mut ObjectReader<'_>) -> BoxFuture<'b, Result<Option<Batch>>> {
        Box::pin(async move { self.next_with(reader, &mut None, |_| false).await })
    }

    /// Like [`Self::next`], but does not read the objects that `index` rules out or for whose key `skips` returns true.
    pub(super) async fn next_with(
        &mut self,
        reader: &mut ObjectReader<'_>,
        index: &mut Option<&mut dyn RuleNames>,
        skips: impl Fn(&str) -> bool + Sync,
    ) -> Result<Option<Batch>> {
        while let Some((key, object)) = Box::pin(self.next_object(reader.cluster())).await? {
            if skips(&key) {
                continue;
            }
            let filter = self.filter;
            let plan = match self.needs_content(&key, &object, index) {
                true => self.plans.take(&key, &object, filter, self.phase),
                false => Plan::Skip(Vec::new()),
            };
            let has_outline = match plan {
                Plan::Skip(rows) => {
                    // Reading outlines never waits, which would starve timeouts and signal handlers.
                    tokio::task::yield_now().await;
                    return Ok(Some(self.select(key, &object, rows.into_iter().map(|row| (row, None)))));
                }
                Plan::Fetch { has_outline } => has_outline,
            };
            let download = Box::pin(self.download(&key, reader, index, &skips)).await;
            match download.and_then(|download| decode(download, &object, filter, index, has_outline)) {
                Ok(findings) => {
                    let rows =
                        findings.into_iter().map(|mut finding| (filter.apply(&mut finding, &object), Some(finding)));
                    return Ok(Some(self.select(key, &object, rows)));
                }
                Err(error) if is_lost_object(&error) => self.lost.push((key, object, error)),
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    /// Returns whether an object may have findings to yield.
    fn needs_content(&self, key: &str, object: &v1::FindingsObject, index: &mut Option<&mut dyn RuleNames>) -> bool {
        let has_only_seen = match self.phase {
            Presence::Current => false,
            Presence::Gone | Presence::Carried => self
                .gone
                .get(key)
                .is_some_and(|rows| rows.iter().all(|(phase, id)| *phase > self.phase || self.seen.contains_key(id))),
            // A member's ID also keeps the other members with its name.
            Presence::Kept => {
                object.kept.as_chunks().0.iter().all(|id| self.seen.get(&FindingId::from_bytes(*id)) == Some(&false))
            }
        };
        let rule = self.filter.rule.as_ref();
        !has_only_seen && !index.as_mut().zip(rule).is_some_and(|(index, rule)| index.excludes(object, rule))
    }

    /// Returns the object that `next_object` returned last. If it must be fetched, the next ones are fetched with it.
    async fn download(
        &mut self,
        key: &str,
        reader: &mut ObjectReader<'_>,
        index: &mut Option<&mut dyn RuleNames>,
        skips: &(impl Fn(&str) -> bool + Sync),
    ) -> Result<Download> {
        if let Some(download) = self.read_ahead.take(key) {
            return download;
        }
        let mut plans = std::mem::take(&mut self.plans);
        let batch = {
            let later = self.objects[self.next..].iter().take(MAX_LOOK_AHEAD).filter(|(key, object)| {
                self.is_due(key, object)
                    && !skips(key)
                    && self.needs_content(key, object, index)
                    && plans.fetches(key, object, self.filter, self.phase)
            });
            self.read_ahead.select([&self.objects[self.next - 1]].into_iter().chain(later))
        };
        self.plans = plans;
        self.read_ahead.fetch(batch, reader).await;
        self.read_ahead.take(key).expect("a batch includes its first object")
    }

    /// Returns whether an object has yet to be handled in this phase of the pass.
    fn is_due(&self, key: &str, object: &v1::FindingsObject) -> bool {
        let is_in_phase = match self.phase {
            Presence::Current => object.kept.is_empty(),
            Presence::Gone => !object.gone.is_empty(),
            Presence::Carried => !object.carried.is_empty(),
            Presence::Kept => !object.kept.is_empty(),
        };
        is_in_phase && !self.skipped.contains(key) && !self.done.contains(key)
    }

    /// Returns the keys of the objects in the latest listing.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.objects.iter().map(|(key, _)| key.as_str())
    }

    /// Returns the number of times that the pass has listed the objects again.
    pub(super) fn relists(&self) -> usize {
        self.relists
    }

    /// Returns whether any object was missing or corrupt.
    pub(super) fn has_lost_objects(&self) -> bool {
        !self.skipped.is_empty() || !self.lost.is_empty()
    }

    /// Ends the pass. `stopped_early` is whether the caller stopped before the last batch.
    pub fn finish(mut self, stopped_early: bool) -> ReadSummary {
        self.lost.iter().for_each(|(_, object, _)| self.summary.skipped.add(object));
        if !self.filter.gone {
            let omitted: HashSet<_> =
                self.gone.values().flatten().map(|(_, id)| id).filter(|id| !self.seen.contains_key(*id)).collect();
            self.summary.gone = omitted.len() as u64;
        }
        ReadSummary { stopped_early, ..self.summary }
    }

    async fn next_object(&mut self, cluster: &Cluster) -> Result<Option<(String, v1::FindingsObject)>> {
        loop {
            if let Some((key, object)) = self.objects.get(self.next) {
                self.next += 1;
                if self.is_due(key, object) {
                    self.done.insert(key.clone());
                    return Ok(Some((key.clone(), object.clone())));
                }
            } else if !self.lost.is_empty() {
                self.find_replacements(cluster).await?;
            } else {
                self.phase = match self.phase {
                    Presence::Current if self.filter.gone => Presence::Gone,
                    Presence::Gone => Presence::Carried,
                    Presence::Carried if self.filter.kept => Presence::Kept,
                    Presence::Current | Presence::Carried | Presence::Kept => return Ok(None),
                };
                (self.next, self.done, self.plans) = (0, HashSet::new(), Plans::default());
            }
        }
    }

    /// Lists the objects again, and continues with the new ones if they replace a lost object. Counts the other lost
    /// objects as skipped.
    async fn find_replacements(&mut self, cluster: &Cluster) -> Result<()> {
        let mut newer = with_keys(list(cluster, self.request.clone()).await?)?;
        self.relists += 1;
        let hunt = |object: &v1::FindingsObject| {
            [&object.ruleset, &object.corpus].map(|key| key.clone().map(|key| (key.tenant, key.name)))
        };
        // A lost result that is now kept has still been replaced.
        let is_comparable = |object: &v1::FindingsObject| object.kept.is_empty() != (self.phase == Presence::Kept);
        let comparable: Vec<_> = newer.iter().filter(|(_, object)| is_comparable(object)).collect();
        let hunts: HashSet<_> = comparable.iter().map(|(_, object)| hunt(object)).collect();
        let keys: HashSet<_> = comparable.into_iter().map(|(key, _)| key.as_str()).collect();
        let mut has_replacements = false;
        for (key, object, cause) in std::mem::take(&mut self.lost) {
            // If the whole hunt is gone, its corpus may have been removed, and what was read so far is only a part.
            let is_replaceable = self.phase == Presence::Kept || hunts.contains(&hunt(&object));
            if self.relists <= MAX_RELISTS && !keys.contains(key.as_str()) && is_replaceable {
                has_replacements = true;
            } else {
                self.summary.skipped.report(&object, cluster, cause).await;
                self.skipped.insert(key);
            }
        }
        if has_replacements {
            if self.filter.kept && self.phase < Presence::Carried {
                keep_carried(&self.objects, &mut newer);
            }
            (self.objects, self.next, self.plans) = (newer, 0, Plans::default());
        }
        Ok(())
    }

    /// Returns whether another row represents this finding. A touch is never the last thing that ended a finding.
    fn is_duplicate(&self, row: Row) -> bool {
        self.seen.contains_key(&row.id) || (row.is_touched && self.ended.get(&row.id) == Some(&self.phase))
    }

    /// Returns the rows of an object that are due now, and remembers the gone ones that are not. The rows of a skipped
    /// object have no finding.
    fn select(
        &mut self,
        key: String,
        object: &v1::FindingsObject,
        rows: impl Iterator<Item = (Row, Option<Finding>)>,
    ) -> Batch {
        let (mut findings, mut gone) = (Vec::new(), Vec::new());
        // Members of one archive that have the same name and content share an ID, and are all kept.
        let mut files: HashMap<FindingId, Row> = HashMap::new();
        for (row, finding) in rows {
            if row.phase > self.phase {
                gone.extend(row.matches.then_some((row.phase, row.id)));
                if self.filter.gone && !row.is_touched {
                    self.ended.entry(row.id).and_modify(|phase| *phase = row.phase.min(*phase)).or_insert(row.phase);
                }
            } else if !self.is_duplicate(row) && files.entry(row.id).or_insert(row).file == row.file {
                self.summary.undated += u64::from(row.is_undated);
                findings.extend(finding.filter(|_| row.matches));
            }
        }
        self.seen.extend(files.into_values().map(|row| (row.id, row.is_member)));
        let awaits_gone = self.phase == Presence::Current && !object.gone.is_empty();
        if awaits_gone {
            self.gone.insert(key.clone(), gone);
        }
        let awaits_carried = self.phase == Presence::Gone && !object.carried.is_empty();
        let has_more = self.filter.gone && (awaits_gone || awaits_carried);
        let segment = (object.corpus_id, object.segment.as_ref().map_or(0, |segment| segment.ordinal));
        Batch { key, segment, findings, presence: self.phase, is_last: !has_more }
    }
}

/// Limits the carried files of a newer listing to those of the older one, for a pass that lists open items.
///
/// The pass may miss the successors of the others, or the caller's triage may still have them closed.
fn keep_carried(older: &[(String, v1::FindingsObject)], newer: &mut [(String, v1::FindingsObject)]) {
    let results = older.iter().filter(|(_, object)| !object.carried.is_empty());
    let carried: HashMap<&str, &[u32]> = results.map(|(key, it)| (key.as_str(), it.carried.as_slice())).collect();
    for (key, object) in newer {
        let known = carried.get(key.as_str()).copied().unwrap_or_default();
        object.carried.retain(|file| known.binary_search(file).is_ok());
    }
}

pub(super) fn request(tenant: String, filter: &Filter) -> v1::ListFindingsRequest {
    let [ruleset, corpus] =
        [&filter.ruleset, &filter.corpus].map(|name| name.as_ref().map(ToString::to_string).unwrap_or_default());
    v1::ListFindingsRequest { tenant, ruleset, corpus, kept: filter.kept, ..Default::default() }
}

/// Lists the objects of the client's tenant for [`Pass::over`].
pub fn list_objects<'a>(cluster: &'a Cluster, filter: &Filter) -> BoxFuture<'a, Result<Vec<v1::FindingsObject>>> {
    Box::pin(list(cluster, request(cluster.tenant().to_string(), filter)))
}

/// Reads a whole listing, so that a slow consumer does not depend on one leader staying up.
async fn list(cluster: &Cluster, request: v1::ListFindingsRequest) -> Result<Vec<v1::FindingsObject>> {
    let mut stream = cluster.list_findings(request).await?;
    let mut objects = Vec::new();
    while let Some(object) = next_message(&mut stream).await? {
        objects.push(object);
    }
    Ok(objects)
}

fn with_keys(objects: Vec<v1::FindingsObject>) -> Result<Vec<(String, v1::FindingsObject)>> {
    objects.into_iter().map(|object| Ok((object_key(&object)?.0, object))).collect()
}

/// Returns the rows of an object whose rules match the filter, and adds the object to the caches.
fn decode(
    download: Download,
    object: &v1::FindingsObject,
    filter: &Filter,
    index: &mut Option<&mut dyn RuleNames>,
    has_outline: bool,
) -> Result<Vec<Finding>> {
    if let Some(outlines) = filter.outlines.as_ref().filter(|_| !has_outline) {
        let mut findings = download.decode()?;
        outlines.insert(object, &findings);
        if let Some(index) = index {
            index.insert(object, findings.iter().map(|finding| finding.rule.clone()).collect());
        }
        filter.retain_rule(&mut findings);
        return Ok(findings);
    }
    let Some(rule) = &filter.rule else { return download.decode() };
    let selection = download.decode_rules(|name| rule.matches(name))?;
    if let Some(index) = index {
        index.insert(object, selection.rules);
    }
    Ok(selection.findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn second_listing_carries_no_further_files() {
        let object = |key: &str, carried| (key.to_owned(), v1::FindingsObject { carried, ..Default::default() });
        let mut newer = [object("same", vec![1, 2]), object("merged", vec![1])];
        keep_carried(&[object("same", vec![1])], &mut newer);
        assert_eq!(newer.map(|(_, it)| it.carried), [vec![1], vec![]]);
    }
}
