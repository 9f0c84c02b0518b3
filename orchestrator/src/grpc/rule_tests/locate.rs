//! Finds the stored files that a rule test names by hash or path, with the caller's own look-ups.

use std::{sync::Arc, time::Duration};

use corpus::{Contents, MemberIdentity};
use protocol::{
    client::is_worker_starting,
    look_up::{MAX_HASHES, MAX_PATH_BYTES, Query},
    v1,
};
use scheduling::Corpus;
use tokio::time::{Instant, timeout_at};
use tonic::Status;
use types::{ContentHashes, CorpusId, Digest, FileHash, FileOrdinal, MEMBER_SEPARATOR, SegmentOrdinal, Tenant};

use crate::{
    auth::Caller,
    grpc::{candidates, search},
    node::Node,
    rule_test::{
        chosen::Chosen,
        compare::{Located, MAX_PLACES},
        files::{FileId, MemberId, Place},
    },
};

/// Time for all look-ups of one kind of file.
const TIME_LIMIT: Duration = Duration::from_secs(15);
/// Maximum number of separators in a path that are tried as the start of a member's name.
const MAX_SEPARATORS: usize = 4;

/// A file that a user has chosen.
pub(super) struct Wanted {
    given: String,
    /// `None` if `given` is a path.
    hash: Option<FileHash>,
}

impl Wanted {
    pub(super) fn parse(given: &str) -> Result<Self, Status> {
        let hash = given.parse::<FileHash>().ok();
        let is_path = (given.starts_with('/') || given.contains("://")) && (3..=MAX_PATH_BYTES).contains(&given.len());
        if hash.is_none() && !is_path {
            let start: String = given.chars().take(80).collect();
            return Err(Status::invalid_argument(format!(
                "{start:?} names no file in a corpus; give an MD5, SHA-1 or SHA-256, or an absolute path or URL as in findings"
            )));
        }
        Ok(Self { given: given.to_owned(), hash })
    }
}

pub(super) struct Locator<'a> {
    node: &'a Node,
    search: search::Service,
    caller: &'a Caller,
    tenant: &'a Tenant,
    corpora: Vec<(CorpusId, Arc<Corpus>)>,
    deadline: Instant,
}

impl<'a> Locator<'a> {
    pub(super) fn new(node: &'a Arc<Node>, caller: &'a Caller, tenant: &'a Tenant) -> Self {
        let corpora = node.replica.view.read(|state| {
            let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
            own.filter_map(|(id, _)| Some((id, state.shared_corpus(id)?))).collect()
        });
        let search = search::Service::new(Arc::clone(node));
        Self { node, search, caller, tenant, corpora, deadline: Instant::now() + TIME_LIMIT }
    }

    /// Looks up the sorted `hashes` in all corpora. Fails only while a worker is starting, so that the caller tries again.
    pub(super) async fn hashes(&self, hashes: &[FileHash]) -> Result<Located, Status> {
        let mut located = Located::default();
        for chunk in hashes.chunks(MAX_HASHES) {
            let request = self.request(&Query::Hashes(chunk.to_vec()));
            let mut add = |found: v1::FilePlace| {
                let known = found.hashes().ok().flatten().into_iter().flat_map(ContentHashes::known);
                for hash in known.filter(|hash| chunk.binary_search(hash).is_ok()) {
                    let places = located.places.entry(hash).or_default();
                    if places.len() < MAX_PLACES {
                        places.extend(self.place(&found));
                    }
                }
            };
            match self.look_up(request, &mut add).await {
                Ok(gaps) => {
                    located.searched.extend(chunk);
                    // Every chunk reports the same files.
                    let new = Vec::from_iter(gaps.gaps.into_iter().filter(|gap| !located.gaps.gaps.contains(gap)));
                    located.gaps.gaps.extend(new);
                }
                Err(status) if is_worker_starting(&status) => return Err(status),
                Err(status) => {
                    located.error = Some(format!("the look-up of hashes did not finish: {}", status.message()));
                    break;
                }
            }
        }
        for places in located.places.values_mut() {
            places.sort_by_key(|place| place.member.is_some()); // a stored file needs no unpacking
        }
        Ok(located)
    }

    pub(super) async fn chosen(&self, wanted: Vec<Wanted>) -> Result<Vec<Chosen>, Status> {
        let mut hashes: Vec<_> = wanted.iter().filter_map(|file| file.hash).collect();
        hashes.sort_unstable();
        hashes.dedup();
        let located = Box::pin(self.hashes(&hashes)).await?;
        let mut chosen = Vec::new();
        for Wanted { given, hash } in wanted {
            let Some(hash) = hash else {
                chosen.push(Box::pin(self.at_path(given)).await?);
                continue;
            };
            let places = located.places.get(&hash).cloned().unwrap_or_default();
            let mut doubt = None;
            if places.is_empty() && !located.is_conclusive(&hash) {
                let advice = format!("it may be stored, but not hashed; see `dragnet lookup {hash}`, or give its path");
                doubt = Some(located.error.clone().unwrap_or(advice));
            }
            chosen.push(Chosen { given, places, doubt });
        }
        Ok(chosen)
    }

    /// Finds the stored file at the path `given`, or at the part of it that precedes a member's name.
    async fn at_path(&self, given: String) -> Result<Chosen, Status> {
        let mut chosen = Chosen { given: given.clone(), places: Vec::new(), doubt: None };
        let separators = given.match_indices(MEMBER_SEPARATOR).take(MAX_SEPARATORS);
        let splits = separators.map(|(at, _)| (&given[..at], Some(&given[at + MEMBER_SEPARATOR.len()..])));
        let splits: Vec<_> = splits.chain([(given.as_str(), None)]).collect();
        for (path, member) in splits {
            // Findings show a path with escapes, but a name may also contain a backslash.
            let mut forms = vec![path.as_bytes().to_vec(), corpus::parse_key(path)];
            forms.dedup();
            for path in forms {
                let Some(place) = Box::pin(self.stored_at(path, &mut chosen.doubt)).await? else { continue };
                chosen.doubt = None;
                let place = match member {
                    Some(name) => Box::pin(self.member_of(place, name, &mut chosen.doubt)).await,
                    None => Some(place),
                };
                chosen.places.extend(place);
                return Ok(chosen);
            }
        }
        Ok(chosen)
    }

    /// Returns the existing file at exactly `path`. Sets `doubt` if a corpus may have it although it was not found.
    async fn stored_at(&self, path: Vec<u8>, doubt: &mut Option<String>) -> Result<Option<Place>, Status> {
        for (_, corpus) in &self.corpora {
            if candidates::key_of(corpus, &path).is_none() {
                continue;
            }
            let request = v1::LookUpFilesRequest {
                corpora: vec![corpus.key.name.to_string()],
                path_match: v1::PathMatch::Existing.into(),
                ..self.request(&Query::Path(path.clone()))
            };
            let mut place = None;
            let mut add = |found: v1::FilePlace| {
                if found.path == path && found.member.is_empty() {
                    place = self.place(&found);
                }
            };
            match self.look_up(request, &mut add).await {
                _ if place.is_some() => return Ok(place),
                Ok(gaps) if gaps.gaps.iter().all(|gap| gap.permanent) => {}
                Ok(_) => {
                    *doubt = Some(format!("corpus {} is not fully listed; see `dragnet corpus list`", corpus.key.name))
                }
                Err(status) if is_worker_starting(&status) => return Err(status),
                Err(status) => *doubt = Some(status.message().to_owned()),
            }
        }
        Ok(None)
    }

    /// Returns the member `name` of the stored file at `place`, or `None` if it has no such member. Sets `doubt` if
    /// its members are not all recorded.
    async fn member_of(&self, place: Place, name: &str, doubt: &mut Option<String>) -> Option<Place> {
        let escaped = corpus::display_key(name.as_bytes());
        let names = [name.to_owned(), escaped.clone()];
        let contents = self.contents_of(place.id, names).await.unwrap_or(Contents::Unknown);
        let members = contents.members().iter().map(|member| MemberId::new(&member.path, Some(member.hashes.sha256)));
        let mut named: Vec<_> = members.collect();
        let member = match (named.pop(), &contents) {
            (Some(member), _) if named.is_empty() => member,
            (Some(member), _) => MemberId { sha256: None, ..member },
            (None, Contents::NotArchive { .. } | Contents::Archive { is_complete: true, .. }) => return None,
            (None, Contents::Unknown | Contents::Archive { .. }) => {
                *doubt = Some("no rule matches a member of this name, but the archive may not have one".to_owned());
                MemberId { name: escaped, sha256: None }
            }
        };
        Some(Place { member: Some(member), ..place })
    }

    /// Returns the contents of a stored file, with only the members that have one of these `names`.
    async fn contents_of(&self, id: FileId, names: [String; 2]) -> Option<Contents> {
        let (_, corpus) = self.corpora.iter().find(|(corpus, _)| *corpus == id.corpus)?;
        let manifest = corpus.segment(id.segment)?.manifest;
        let keeps = move |file: FileOrdinal, member: &MemberIdentity| {
            file == id.file && names.contains(&MemberId::new(&member.path, None).name)
        };
        let read = objects::read_identities(&self.node.storage.store, self.tenant, manifest, TIME_LIMIT, keeps);
        let identities = timeout_at(self.deadline, Box::pin(read)).await.ok()?.ok()?.ok()?;
        identities.get(id.file).map(|identity| identity.contents.clone())
    }

    fn request(&self, query: &Query) -> v1::LookUpFilesRequest {
        v1::LookUpFilesRequest {
            tenant: self.tenant.to_string(),
            query: Some(query.into()),
            reads_gaps: true,
            allows_capping: true,
            ..Default::default()
        }
    }

    /// Passes each existing place that `request` selects to `add`, and returns the gaps.
    async fn look_up(
        &self,
        mut request: v1::LookUpFilesRequest,
        add: &mut (dyn FnMut(v1::FilePlace) + Send),
    ) -> Result<v1::AnswerCoverage, Status> {
        let mut gaps = v1::AnswerCoverage::default();
        while !self.corpora.is_empty() {
            let page =
                timeout_at(self.deadline, Box::pin(self.search.look_up_page(self.caller, request.clone()))).await;
            let page = page.map_err(|_| Status::deadline_exceeded("the look-up timed out"))??;
            for place in page.places.into_iter().filter(|place| !place.gone) {
                if place.file.is_none() {
                    return Err(Status::failed_precondition("the workers run an older release; upgrade them"));
                }
                add(place);
            }
            gaps.include(page.gaps.unwrap_or_default());
            if page.cursor.is_empty() {
                break;
            }
            request.cursor = page.cursor;
        }
        Ok(gaps)
    }

    fn place(&self, found: &v1::FilePlace) -> Option<Place> {
        let (corpus, _) = self.corpora.iter().find(|(_, corpus)| corpus.key.name.as_str() == found.corpus)?;
        let digest = |bytes: &[u8]| Digest::try_from(bytes).ok();
        Some(Place {
            id: FileId { corpus: *corpus, segment: SegmentOrdinal(found.segment), file: FileOrdinal(found.file?) },
            corpus: found.corpus.clone(),
            path: found.path.clone(),
            sha256: digest(&found.file_sha256),
            member: (!found.member.is_empty()).then(|| MemberId::new(&found.member, digest(&found.sha256))),
        })
    }
}
