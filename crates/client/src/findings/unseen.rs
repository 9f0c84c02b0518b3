//! Reads the findings that have not been printed yet, according to a cursor.

use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex},
};

use findings::{Chains, Finding, FindingId, Presence};
use futures::future::BoxFuture;
use protocol::v1;
use types::{Digest, Lock as _, Timestamp};

use super::{Cursor, Filter, Listing, ObjectId, ObjectReader, Pass, ReadSummary, pass::request, quote, read::sort};
use crate::{Cluster, Result, decisions::ids_of};

/// Minimum number of changes after which the objects are listed in full. Only a full listing shows which objects a
/// [`Cursor`] can forget.
const MIN_CHANGES_BEFORE_RELIST: usize = 100_000;

/// The end of the last pass that read every object. The next pass lists only the changes since then.
#[derive(Clone, Default)]
pub struct LastPass {
    /// The leader's cursor for its list of objects. Empty if the next listing must be full.
    listing_cursor: String,
    /// A description of the filters that select which findings to print.
    selection: String,
    /// Number of changes that may still be listed before a full listing, which then costs no more than they did.
    remaining_changes: usize,
    /// Shared with the next pass, which updates it without a copy.
    chains: Arc<Mutex<CachedChains>>,
}

#[derive(Default)]
struct CachedChains {
    chains: Chains,
    triage_cursor: String,
}

impl LastPass {
    /// Starts from chains that the caller has read up to `triage_cursor`, so that a pass fetches only their changes.
    pub fn with_chains(chains: Chains, triage_cursor: String) -> Self {
        Self { chains: Arc::new(Mutex::new(CachedChains { chains, triage_cursor })), ..Self::default() }
    }

    /// Reads the changes to the chains. This must follow each listing, or a listed finding that has just reopened would
    /// count as printed.
    async fn refresh_chains(&self, cluster: &Cluster) -> Result<()> {
        let cursor = self.chains.locked().triage_cursor.clone();
        let changes = cluster.triage_changes(&cursor).await?;
        let mut cached = self.chains.locked();
        cached.chains.apply(changes.is_full, changes.chains);
        cached.triage_cursor = changes.cursor;
        Ok(())
    }

    /// Removes the printed findings, and sets the life cycle of the others. Returns their IDs for the cursor.
    fn retain_unseen(&self, findings: &mut Vec<Finding>, cursor: &Cursor) -> Vec<FindingId> {
        let (cached, mut cursor_ids) = (self.chains.locked(), Vec::new());
        let members = findings.iter().filter(|row| row.member.is_some()).map(|row| (ids_of(row), row.first_found));
        let twins = printed_twins(members, cursor, &cached.chains);
        findings.retain_mut(|finding| {
            let id = finding.id();
            let cursor_id = cached.chains.cursor_id(id);
            let is_unseen = !cursor.has_finding(&cursor_id) && !twins.contains(&cursor_id);
            if is_unseen {
                finding.lifecycle = Some(cached.chains.lifecycle(id));
                cursor_ids.push(cursor_id);
            }
            is_unseen
        });
        cursor_ids
    }
}

/// Returns the same-name members that release 0.5 printed under their shared ID, given each row's IDs and time.
///
/// That release recorded the ID once per row. Members that were found together count as printed only if their number
/// agrees, because a filter or `--limit` may have left some out.
fn printed_twins(
    rows: impl Iterator<Item = ((FindingId, FindingId), Option<Timestamp>)>,
    cursor: &Cursor,
    chains: &Chains,
) -> HashSet<FindingId> {
    let mut groups: HashMap<(FindingId, Option<u64>), Vec<FindingId>> = HashMap::new();
    for ((id, shared), found) in rows {
        if cursor.shared_rows(shared).is_some() && chains.cursor_id(shared) == shared {
            groups.entry((shared, found.map(|time| time.0))).or_default().push(id);
        }
    }
    groups.retain(|(shared, _), ids| ids.contains(shared) && cursor.shared_rows(*shared) == Some(ids.len()));
    groups.into_values().flatten().collect()
}

/// One pass over the leader's list of findings objects, which yields the findings that have not been printed yet.
pub struct UnseenReader<'a> {
    pass: Pass<'a>,
    /// Whether the pass covers all objects, and not only the changed ones.
    is_full: bool,
    end: LastPass,
}

/// Findings of one findings object that have not been printed yet.
pub struct UnseenBatch {
    /// The object, if it has no further findings to print.
    pub object: Option<ObjectId>,
    /// Sorted by file and member.
    pub findings: Vec<Finding>,
    /// For each of `findings`, the ID to pass to [`Cursor::record`] once it is printed.
    pub cursor_ids: Vec<FindingId>,
    pub presence: Presence,
}

impl<'a> UnseenReader<'a> {
    /// Starts a pass over the findings objects that have changed since `last`.
    ///
    /// After a change of the filter, all objects are read again, because it may select other findings.
    pub fn start<'b>(
        reader: &'b ObjectReader<'_>,
        filter: &'a Filter,
        last: &'b LastPass,
    ) -> BoxFuture<'b, Result<Self>>
    where
        'a: 'b,
    {
        Box::pin(async move {
            let selection = encode_selection(filter);
            let (cluster, tenant) = (reader.cluster(), reader.cluster().tenant().to_string());
            let continues = last.selection == selection && last.remaining_changes > 0;
            let cursor = if continues { last.listing_cursor.clone() } else { String::new() };
            let mut listing = Listing::open(cluster, request(tenant.clone(), filter), cursor).await?;
            let mut objects = Vec::new();
            while let Some(object) = listing.next().await? {
                objects.push(object);
            }
            let v1::ListingStart { cursor: listing_cursor, is_full, .. } = listing.start;
            let remaining_changes = match is_full {
                true => objects.len().max(MIN_CHANGES_BEFORE_RELIST),
                false => last.remaining_changes.saturating_sub(objects.len()),
            };
            objects.retain(|object| !object.removed);
            let end = LastPass { listing_cursor, selection, remaining_changes, chains: Arc::clone(&last.chains) };
            end.refresh_chains(cluster).await?;
            Ok(Self { pass: Pass::over(objects, tenant, filter)?, is_full, end })
        })
    }

    /// Reads the next findings object and returns its unprinted findings. Skips objects that are fully printed
    /// according to `cursor`.
    ///
    /// A missing or corrupt object is counted in the summary, and is retried on the next pass.
    pub fn next<'b>(
        &'b mut self,
        reader: &'b mut ObjectReader<'_>,
        cursor: &'b Cursor,
    ) -> BoxFuture<'b, Result<Option<UnseenBatch>>> {
        Box::pin(async move {
            let relists = self.pass.relists();
            let is_printed = |key: &str| cursor.has_object(&object_id(key, &self.end.selection));
            let Some(mut batch) = self.pass.next_with(reader, &mut None, is_printed).await? else { return Ok(None) };
            if self.pass.relists() != relists {
                self.end.refresh_chains(reader.cluster()).await?;
            }
            sort(&mut batch.findings);
            let cursor_ids = self.end.retain_unseen(&mut batch.findings, cursor);
            let object = batch.is_last.then(|| object_id(&batch.key, &self.end.selection));
            Ok(Some(UnseenBatch { object, findings: batch.findings, cursor_ids, presence: batch.presence }))
        })
    }

    /// Ends the pass after [`Self::next`] has returned `None`, and updates `last` unless an object must be retried.
    /// After a full listing, removes from `cursor` the findings objects that the cluster no longer lists.
    pub fn finish(self, cursor: &mut Cursor, last: &mut LastPass) -> ReadSummary {
        if self.is_full {
            cursor.retain_objects(&self.pass.keys().map(|key| object_id(key, &self.end.selection)).collect());
        }
        if !self.pass.has_lost_objects() {
            *last = self.end;
        }
        self.pass.finish(false)
    }

    /// Ends the pass early, before all findings objects have been read.
    pub fn stop(self) -> ReadSummary {
        self.pass.finish(true)
    }
}

/// Encodes the parts of a filter that select findings within an object.
///
/// Cursor files store digests of this text. If it changes, they make a client read every object again.
fn encode_selection(filter: &Filter) -> String {
    let rule = match &filter.rule {
        Some(glob) => format!("Some(Glob({}))", quote(glob.as_str())),
        None => "None".to_owned(),
    };
    let condition = match &filter.condition {
        Some(condition) => format!("Some(Digest({}))", condition.fingerprint(&filter.matcher).short()),
        None => "None".to_owned(),
    };
    let mut hosts = Vec::new();
    for (corpus, pattern) in filter.host_patterns.iter() {
        hosts.push(format!("{}: HostPattern({})", quote(corpus), quote(pattern.as_str())));
    }
    format!("{rule} {} {condition} HostPatterns({{{}}})", filter.gone, hosts.join(", "))
}

fn object_id(key: &str, selection: &str) -> ObjectId {
    ObjectId::new(Digest::of_parts([key.as_bytes(), selection.as_bytes()]))
}

#[cfg(test)]
mod tests {
    use types::lifecycle::{Chain, Link, Transition};

    use super::*;

    #[derive(Debug)]
    struct Everything;

    impl crate::findings::Condition for Everything {
        fn matches(&self, _: &Finding, _: &findings::Matcher) -> bool {
            true
        }

        fn fingerprint(&self, _: &findings::Matcher) -> Digest {
            Digest::from_bytes([0xab; 32])
        }
    }

    #[test]
    fn selection_keeps_its_encoding() {
        assert_eq!(encode_selection(&Filter::default()), "None false None HostPatterns({})");

        let patterns = [("a", "{host}/\n{host}.zip"), ("b", "{host}/")];
        let patterns = patterns.map(|(corpus, pattern)| (corpus.to_owned(), pattern.parse().unwrap()));
        let filter = Filter {
            rule: Some("php_*".parse().unwrap()),
            gone: true,
            condition: Some(Arc::new(Everything)),
            host_patterns: Arc::new(findings::HostPatterns::from_iter(patterns)),
            ..Filter::default()
        };
        let hosts = r#"HostPatterns({"a": HostPattern("{host}/\n{host}.zip"), "b": HostPattern("{host}/")})"#;
        assert_eq!(
            encode_selection(&filter),
            format!(r#"Some(Glob("php_*")) true Some(Digest(abababababab)) {hosts}"#)
        );
    }

    #[test]
    fn members_that_were_printed_under_a_shared_id_are_not_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, shared) = (dir.path().join("cursor"), FindingId::from(1_u128));
        std::fs::write(&path, format!("dragnet-cursor 1 since=\nf {shared}\nf {shared}\n")).unwrap();
        let (cursor, mut chains) = (Cursor::open(&path, None).unwrap(), Chains::default());
        let has_second = |rows: &[(u128, u64)], chains: &Chains| {
            let rows = rows.iter().map(|&(id, time)| ((FindingId::from(id), shared), Some(Timestamp(time))));
            printed_twins(rows, &cursor, chains).contains(&FindingId::from(2_u128))
        };
        assert!(has_second(&[(1, 5), (2, 5)], &chains));
        assert!(!has_second(&[(1, 5), (2, 5), (3, 5)], &chains), "one was left out");
        assert!(!has_second(&[(2, 5), (3, 5)], &chains), "the filter has changed");
        assert!(!has_second(&[(1, 5), (2, 6)], &chains), "it was found later");

        let links = vec![Link { finding: 1, alert: Some(9), transition: Transition::Reopened, at: None }];
        chains.apply(true, vec![Chain { links, is_trimmed: false }]);
        assert!(!has_second(&[(1, 5), (2, 5)], &chains), "the archive has returned");
    }
}
