//! Approvals in the reference model. Whether a corpus may be read is recomputed from the rows on each query.

use types::{CorpusId, CorpusKey, CorpusSpec, Tenant};

use super::Model;
use crate::{
    Approval, ApprovalCommand, ApprovalKey, Author, Clearance, Event, Rejection,
    approval::{OUTSIDE_PREFIXES, RESUMED, SUSPENDED},
    location::{enclosing, normalize},
};

type Result<T> = std::result::Result<T, Rejection>;

impl Model {
    pub(super) fn apply_approval(&mut self, command: ApprovalCommand) -> Result<Vec<Event>> {
        match command {
            ApprovalCommand::PutCorpus { key, spec, by } => return self.put_corpus_by(&key, spec, by),
            ApprovalCommand::DeleteAnalystCorpus { key } => {
                self.check_added_by_analyst(&key)?;
                return Ok(self.delete_corpus(&key));
            }
            ApprovalCommand::Approve { tenant, url, by } => {
                let url = normalize(&url);
                if url.len() > 2048 || enclosing(&url).is_empty() {
                    let what = "a location is a URL of at most 2048 bytes without . or ..".to_owned();
                    return Err(Rejection::Malformed { what });
                }
                self.approvals
                    .entry(ApprovalKey { tenant, url, corpus: None })
                    .or_insert(Approval { by, at: self.now });
            }
            ApprovalCommand::Revoke { tenant, url } => {
                let url = normalize(&url);
                if self.approvals.extract_if(.., |key, _| key.tenant == tenant && key.url == url).count() == 0 {
                    return Err(Rejection::UnknownApproval { url });
                }
            }
            ApprovalCommand::Adopt { corpora } => {
                for (corpus, by) in corpora {
                    if self.corpora.contains_key(&corpus) && !self.is_curated.contains_key(&corpus) {
                        self.set_author(corpus, by);
                    }
                }
            }
        }
        Ok(Vec::new())
    }

    /// Suspends or resumes each corpus according to the current approvals. Also drops the rows of deleted corpora. Runs
    /// after every command.
    pub(super) fn update_suspensions(&mut self) -> Vec<Event> {
        let corpora = &self.corpora;
        self.is_curated.retain(|corpus, _| corpora.contains_key(corpus));
        self.suspended.retain(|corpus| corpora.contains_key(corpus));
        self.approvals.retain(|key, _| key.corpus.is_none_or(|corpus| corpora.contains_key(&corpus)));
        let mut events = Vec::new();
        for id in self.is_curated.keys().copied().collect::<Vec<_>>() {
            if self.clearance(id) != Some(Clearance::Suspended) {
                events.extend(self.resume(id));
            } else if self.suspended.insert(id) {
                events.extend(self.end_leases(|work| work.corpus() == id));
                self.corpora.get_mut(&id).expect("a corpus with an author exists").last_error =
                    Some(SUSPENDED.to_owned());
                events.push(Event::CorpusSuspended { corpus: id });
            }
        }
        events
    }

    pub(super) fn clearance(&self, corpus: CorpusId) -> Option<Clearance> {
        if *self.is_curated.get(&corpus)? {
            return Some(Clearance::Curated);
        }
        let row = &self.corpora[&corpus];
        Some(
            self.approved(&row.key.tenant, &row.spec.url).map_or(Clearance::Suspended, |url| Clearance::Within { url }),
        )
    }

    fn approved(&self, tenant: &Tenant, url: &str) -> Option<String> {
        let url = normalize(url);
        let enclosing_urls = enclosing(&url);
        let keys =
            self.approvals.keys().filter(|key| key.tenant == *tenant && enclosing_urls.contains(&key.url.as_str()));
        keys.map(|key| key.url.clone()).min_by_key(String::len)
    }

    fn resume(&mut self, corpus: CorpusId) -> Option<Event> {
        self.suspended.take(&corpus)?;
        let error = if self.is_outside(corpus) { OUTSIDE_PREFIXES } else { RESUMED };
        let row = self.corpora.get_mut(&corpus)?;
        (row.due_at, row.last_error) = (self.now, Some(error.to_owned()));
        Some(Event::CorpusResumed { corpus })
    }

    fn put_corpus_by(&mut self, key: &CorpusKey, spec: CorpusSpec, by: Author) -> Result<Vec<Event>> {
        if by == Author::Analyst {
            self.approved(&key.tenant, &spec.url).ok_or_else(|| Rejection::NotApproved { url: spec.url.clone() })?;
            self.check_added_by_analyst(key)?;
        }
        let mut events = self.put_corpus(key.clone(), spec)?;
        let Some(&Event::CorpusPut { corpus, created }) = events.first() else { panic!("the corpus was not put") };
        let resumed = self.resume(corpus);
        if created || resumed.is_some() {
            self.set_author(corpus, by);
        }
        events.extend(resumed);
        Ok(events)
    }

    fn check_added_by_analyst(&self, key: &CorpusKey) -> Result<()> {
        match self.corpora.iter().any(|(id, row)| row.key == *key && self.is_curated.get(id) != Some(&false)) {
            true => Err(Rejection::Curated { corpus: key.name.clone() }),
            false => Ok(()),
        }
    }

    fn set_author(&mut self, corpus: CorpusId, by: Author) {
        self.is_curated.insert(corpus, by != Author::Analyst);
        if let Author::Curator { name } = by {
            let row = &self.corpora[&corpus];
            let key =
                ApprovalKey { tenant: row.key.tenant.clone(), url: normalize(&row.spec.url), corpus: Some(corpus) };
            self.approvals.insert(key, Approval { by: name, at: self.now });
        }
    }
}
