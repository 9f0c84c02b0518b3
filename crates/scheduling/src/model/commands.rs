//! Applies commands to the reference model.

use types::{
    CorpusId, CorpusKey, CorpusSpec, Exception, FileOrdinal, IdentityLevel, LeaseId, MAX_DATASETS, NodeId, RulesetId,
    RulesetKey, RulesetVersion, SegmentOrdinal, SessionId, Skipped, Tenant, Timestamp, lifecycle::AlertPlan,
};

use super::{
    CorpusRow, HuntRow, LeaseRow, Model, ResultRow, RulesetRow, SegmentKey, SessionRow, Validity, VersionRow,
    all_segments, all_versions, archives, ranges::Keys,
};
use crate::{
    AttemptResult, BucketReads, Command, CompactionCommand, Event, Grant, Rejection, RescanScope, RulesetResult,
    RulesetState, SCALE_FORMAT, ScanDone, SegmentGrant, Share, Stamp, Target, Version, Work, coverage::ArchiveRescan,
    ruleset::Push, triage::check_user,
};

type Result<T> = std::result::Result<T, Rejection>;

impl Model {
    /// Applies one committed command and returns its events, which must equal those of [`crate::State::apply`].
    pub fn apply(&mut self, stamp: Stamp, mut command: Command) -> Vec<Event> {
        if stamp.at > self.now {
            self.now = stamp.at;
        }
        let fenced = match self.gate(&mut command) {
            Ok(fenced) => fenced.map(|rejection| Event::Rejected { rejection }),
            Err(rejection) => return vec![Event::Rejected { rejection }],
        };
        if let Some(rejection) = self.misused_report(&command) {
            return vec![Event::Rejected { rejection }];
        }
        let format = command.format();
        let events = match command {
            Command::Cell(command) => self.apply_cell(stamp, command),
            Command::SetTriage(command) => self.set_triage(command),
            Command::UpdateTriage(command) => self.update_triage(command),
            Command::Effects(command) => self.apply_effects(*command),
            Command::PinFindings(command) => self.pin_findings(command),
            Command::Policy(command) => self.apply_policy(command),
            Command::SkipDisabledRules { key } => {
                self.skips_disabled_rules = true;
                self.skip_disabled_rules(key)
            }
            Command::Budget(command) => self.apply_budget(command),
            Command::Query(command) => self.apply_query(*command),
            Command::Report(command) => self.apply_report(*command),
            Command::Tokens(command) => self.apply_token(command),
            Command::Access(command) => self.apply_access(command),
            Command::EnableTriage => self.enable_triage(),
            Command::Alerts(command) => self.apply_alert(stamp, command),
            Command::Feeds(command) => self.apply_feed(stamp, command),
            Command::EnableAlerts => self.enable_alerts(),
            Command::EnableScale
            | Command::EnableRecovery
            | Command::EnableFormat13
            | Command::EnableFormat14
            | Command::EnableFormat15
            | Command::EnableFormat(_) => Ok(Vec::new()),
            Command::Datasets { corpus, command } => self.apply_datasets(corpus, command),
            Command::EnableLifecycle => {
                self.triage.has_lifecycle = true;
                Ok(Vec::new())
            }
            Command::AdvanceSegments(advance) => Ok(vec![self.advance_segments(&advance)]),
            Command::Rewind { from, to } => Ok(self.rewind(from, to)),
            Command::Gaps { corpus, command } => self.apply_gaps(corpus, command),
            Command::Relist { corpus } => self.relist(corpus),
            Command::Verdicts { corpus, command } => self.apply_verdicts(corpus, command),
            // No other rule depends on a hash index, so the model has none.
            Command::HashIndex { corpus, .. } => {
                self.corpora.get(&corpus).map(|_| Vec::new()).ok_or(Rejection::UnknownCorpus)
            }
            Command::ReplaceManifests { corpus, manifests } => self.replace_manifests(corpus, &manifests),
            Command::RecordLostManifests { corpus, segments } => self.record_lost_manifests(corpus, &segments),
            Command::RaiseArchiveFormats { corpus, version } => self.raise_archive_formats(corpus, version),
            Command::SettleIndex { lease, result } => self.settle_index(lease, result),
            Command::Compaction(CompactionCommand::Settle { lease, result }) => self.settle_merge(lease, result),
            Command::Compaction(CompactionCommand::Expire { corpora, before }) => {
                Ok(corpora.into_iter().filter_map(|corpus| self.expire(corpus, before)).collect())
            }
            Command::PutCorpus { key, spec } => self.put_corpus(key, spec),
            Command::DeleteCorpus { key } | Command::Deletion { key, command: crate::DeletionCommand::Keep { .. } } => {
                Ok(self.delete_corpus(&key))
            }
            // The model has no deleted corpora. See `SliceCheck::can_follow`.
            Command::Deletion { .. } => Ok(Vec::new()),
            Command::PutRuleset {
                key,
                digest,
                units,
                corpora,
                source_bytes,
                priority: _,
                engine,
                conventions,
                uses_known_bad,
                by,
            } => {
                let push = Push {
                    digest,
                    units,
                    corpora,
                    source_bytes,
                    state: RulesetState::Active,
                    feed: None,
                    engine,
                    conventions,
                    uses_known_bad,
                    by,
                };
                self.put_ruleset(key, push)
            }
            Command::PushChanges(changes) => self.push_changes(stamp, *changes),
            Command::PushVersion(version) => self.push_version(stamp, *version),
            Command::Approvals(command) => self.apply_approval(command),
            Command::SetRulesetState { key, state } => self.set_ruleset_state(&key, state),
            Command::OpenSession { worker } => self.open_session(stamp, worker),
            Command::EndSessions { sessions } => Ok(self.end_sessions(&sessions)),
            Command::ReturnJobs(jobs) => Ok(self.return_jobs(jobs)),
            Command::GrantLeases { grants } => self.grant_leases(stamp, grants),
            Command::SettleAttempt { lease, results } => self.settle_attempt(lease, &results),
            Command::AppendSegments { lease, segments, gone }
            | Command::AppendTracked { lease, segments, gone, .. } => self.append_segments(lease, segments, gone),
            Command::SettleListing { lease, result } => self.settle_listing(lease, result),
            Command::AllocateNode => {
                self.nodes += 1;
                Ok(vec![Event::NodeAllocated { node: NodeId(self.nodes + 1) }])
            }
            Command::Rescan { hunts, scope } => {
                Ok(hunts.into_iter().flat_map(|(corpus, ruleset)| self.rescan(corpus, ruleset, &scope)).collect())
            }
            Command::GrantSegments { grants } => {
                let grants = grants.into_iter().map(|grant| self.expand_grant(grant)).collect();
                self.grant_leases(stamp, grants)
            }
            Command::SettleCompact { lease, outcome, others } => {
                let results = self.expand_results(lease, &outcome, others);
                self.settle_attempt(lease, &results)
            }
            Command::SetShare { tenant, share } => self.set_share(tenant, share),
            Command::RecordEnded { hunts } => {
                for (corpus, ruleset) in hunts {
                    if self.has_ended(corpus, ruleset) {
                        self.ended.entry((corpus, ruleset)).or_insert(self.now);
                    }
                }
                Ok(Vec::new())
            }
            Command::Repair { corpus, rescan, list_now, lost_identities } => {
                self.repair(corpus, rescan, list_now, &lost_identities)
            }
            Command::RescanArchives { corpus, ruleset, segments } => {
                Ok(self.rescan_archives(corpus, ruleset, segments))
            }
            Command::DeleteExpired { hunts, versions } => {
                let hunts: Vec<_> =
                    hunts.into_iter().filter_map(|(corpus, ruleset)| self.delete_hunt(corpus, ruleset)).collect();
                let versions =
                    versions.into_iter().filter_map(|(ruleset, version)| self.delete_version(ruleset, version));
                Ok(hunts.into_iter().chain(versions.collect::<Vec<_>>()).collect())
            }
        };
        if events.is_ok() && format >= SCALE_FORMAT {
            (self.triage.is_enabled, self.alerts.is_enabled, self.is_scale_enabled) = (true, true, true);
            self.is_recovery_enabled |= format >= crate::RECOVERY_FORMAT;
            self.skips_disabled_rules |= format >= crate::DISABLED_RULES_FORMAT;
            self.tracks_datasets |= format >= crate::DATASETS_FORMAT;
        }
        let events = events.map(|events| [events, self.update_suspensions()].concat());
        let ended = std::mem::take(&mut self.ended);
        self.ended = ended.into_iter().filter(|((corpus, ruleset), _)| self.has_ended(*corpus, *ruleset)).collect();
        self.open_hunts();
        let events = events.map(|events| [events, self.restart_switched_hunts()].concat());
        self.update_caught_up();
        fenced.into_iter().chain(events.unwrap_or_else(|rejection| vec![Event::Rejected { rejection }])).collect()
    }

    pub(super) fn put_corpus(&mut self, key: CorpusKey, spec: CorpusSpec) -> Result<Vec<Event>> {
        if spec.url.is_empty() || spec.url.len() > 2048 {
            return Err(malformed("a corpus url has 1 to 2048 bytes"));
        }
        if !self.is_allowed(&key.tenant, &spec.url) {
            return Err(Rejection::OutsideAllowedPrefixes { url: spec.url });
        }
        let has_duplicates = (1..spec.datasets.len()).any(|at| spec.datasets[..at].contains(&spec.datasets[at]));
        if has_duplicates || spec.datasets.len() > MAX_DATASETS {
            return Err(malformed(&format!("a corpus names at most {MAX_DATASETS} datasets, each once")));
        }
        if spec.dataset_roles.keys().any(|name| !spec.datasets.contains(name)) {
            return Err(malformed("only the datasets of a corpus have roles"));
        }
        spec.events.iter().try_for_each(|events| events.check(&spec.url)).map_err(|what| malformed(&what))?;
        spec.index.iter().try_for_each(|index| index.check()).map_err(|what| malformed(&what))?;
        let now = self.now;
        if let Some((&id, row)) = self.corpora.iter().find(|(_, row)| row.key == key) {
            if row.spec.url != spec.url {
                return Err(Rejection::UrlImmutable { url: spec.url });
            }
            let old = row.spec.clone();
            self.change_spec(id, spec);
            self.follow_datasets(id, Some(&old));
            return Ok(vec![Event::CorpusPut { corpus: id, created: false }]);
        }
        self.corpora_created += 1;
        let id = CorpusId(self.corpora_created);
        let row = CorpusRow {
            key,
            spec,
            created_at: now,
            due_at: now,
            last_done_at: None,
            skipped: Skipped::default(),
            failed: 0,
            last_error: None,
            mounts: Vec::new(),
            next_ordinal: SegmentOrdinal(0),
            merges: 0,
            merge_error: None,
            discovery: Default::default(),
            index: Default::default(),
            archive_formats: 0,
            identities: Default::default(),
            predecessors: Default::default(),
            releases: Default::default(),
            gaps: Default::default(),
            datasets: Default::default(),
        };
        self.corpora.insert(id, row);
        self.follow_datasets(id, None);
        Ok(vec![Event::CorpusPut { corpus: id, created: true }])
    }

    pub(super) fn delete_corpus(&mut self, key: &CorpusKey) -> Vec<Event> {
        let Some(id) = self.corpora.iter().find(|(_, row)| row.key == *key).map(|(id, _)| *id) else {
            return Vec::new();
        };
        let mut events = self.end_leases(|work| work.corpus() == id);
        let pattern = self.corpora.remove(&id).and_then(|row| row.spec.host_pattern);
        if let Some(rows) = self.triage.tenants.get_mut(&key.tenant) {
            rows.on_corpus_removed(&key.name, pattern);
        }
        self.segments.retain(|(corpus, _), _| *corpus != id);
        self.manifests.retain(|(corpus, _)| *corpus != id);
        self.gone.retain(|(corpus, ..)| *corpus != id);
        self.gone_times.retain(|(corpus, ..), _| *corpus != id);
        self.arrivals.retain(|(corpus, _), _| *corpus != id);
        self.expiry.retain(|(corpus, _), _| *corpus != id);
        self.merge_backoffs.retain(|(corpus, _), _| *corpus != id);
        self.backdated.retain(|(corpus, ..)| *corpus != id);
        self.hunts.retain(|(corpus, ..), _| *corpus != id);
        self.results.retain(|(corpus, ..), _| *corpus != id);
        self.attempts.retain(|(corpus, ..), _| *corpus != id);
        self.opens_archives.retain(|(corpus, _), _| *corpus != id);
        self.archive_formats.retain(|(corpus, _), _| *corpus != id);
        self.outdated.retain(|(corpus, ..)| *corpus != id);
        self.first_fresh.retain(|(corpus, _), _| *corpus != id);
        self.alerts.history.retain(|(corpus, ..), _| *corpus != id);
        events.push(Event::CorpusDeleted { corpus: id });
        events
    }

    pub(super) fn end_leases(&mut self, is_affected: impl Fn(&Work) -> bool) -> Vec<Event> {
        let ended: Vec<_> = self.leases.extract_if(.., |_, row| is_affected(&row.work)).collect();
        ended.into_iter().map(|(lease, row)| Event::LeaseEnded { lease, session: row.session }).collect()
    }

    pub(super) fn put_ruleset(&mut self, key: RulesetKey, push: Push) -> Result<Vec<Event>> {
        let Push { digest, units, corpora, source_bytes, state, feed, engine, conventions, uses_known_bad, by } = push;
        let mut sorted = units.clone();
        sorted.sort();
        sorted.dedup();
        if units.is_empty() || sorted != units {
            return Err(malformed("units are sorted, unique and at least one"));
        }
        by.iter().try_for_each(|by| check_user(by)).map_err(|what| malformed(&what))?;
        let existing = self.rulesets.iter().find(|(_, row)| row.key == key).map(|(id, _)| *id);
        let id = existing.unwrap_or(RulesetId(self.rulesets_created + 1));
        self.rulesets_created = self.rulesets_created.max(id.0);
        let disabled = self.rules_to_skip(&key);
        let marks =
            self.rulesets.remove(&id).map(|row| (row.report, row.query, row.quiet_deployment, row.quiet_versions));
        let (report, query, quiet_deployment, quiet_versions) = marks.unwrap_or_default();
        self.rulesets.insert(id, RulesetRow { key, state, corpora, report, query, quiet_deployment, quiet_versions });
        let last = self.versions.range(all_versions(id)).next_back().map(|(_, row)| row);
        let created = last.is_none_or(|row| row.version.digest != digest || row.disabled != disabled);
        if created {
            let carried = count(units.iter().filter(|unit| last.is_some_and(|row| row.units.contains(unit))));
            let number = RulesetVersion(last.map_or(0, |row| row.version.number.0) + 1);
            let units_new = count(units.iter()) - carried;
            let version = Version {
                number,
                digest,
                put_at: self.now,
                source_bytes,
                units_new,
                units_carried: carried,
                feed,
                engine,
                conventions,
                uses_known_bad,
                by,
            };
            self.versions.insert((id, number), VersionRow { version, units, disabled });
            self.attempts.retain(|(_, ruleset, _), _| *ruleset != id);
        }
        Ok(vec![Event::RulesetPut { ruleset: id, version: self.current(id), created }])
    }

    pub(super) fn set_ruleset_state(&mut self, key: &RulesetKey, state: RulesetState) -> Result<Vec<Event>> {
        let found = self.rulesets.iter_mut().find(|(_, row)| row.key == *key);
        let (id, row) = found.ok_or(Rejection::UnknownRuleset)?;
        row.state = state;
        let events = vec![Event::RulesetStateSet { ruleset: *id }];
        Ok([events, self.skip_disabled_rules(key.clone())?].concat())
    }

    pub(super) fn rescan(&mut self, corpus: CorpusId, ruleset: RulesetId, scope: &RescanScope) -> Vec<Event> {
        if !self.has_hunted(corpus, ruleset) {
            return Vec::new();
        }
        if *scope == RescanScope::Datasets {
            return vec![self.request_check(corpus, ruleset)];
        }
        if let RescanScope::Everything { before } = scope {
            if self.results_since(corpus, ruleset) >= *before {
                return Vec::new();
            }
            let until = if before.0 == u64::MAX { self.now } else { self.now.max(*before) };
            return self.discard_results(corpus, ruleset, until);
        }
        self.changed.insert((corpus, ruleset));
        let (current, mut segments) = (self.current(ruleset), 0);
        let leased = self.leased_rescans(corpus, ruleset);
        let results = self.results.range_mut(all_segments(corpus, ruleset));
        for (segment, row) in results.flat_map(|(key, rows)| rows.iter_mut().map(move |row| (key.2, row))) {
            let mut files = archives::incomplete(&row.done);
            if *scope == RescanScope::Incomplete && row.done.rule_failures.files == 0 {
                files.retain(|file| row.done.archives.as_ref().is_some_and(|it| !it.listed[file].has_all_members()));
            }
            let has_one = match scope {
                RescanScope::Missing => row.done.excepted.iter().any(|(file, exception)| {
                    *exception == Exception::Gone && !self.gone.contains(&(corpus, segment, *file))
                }),
                RescanScope::Exceptions { kinds, .. } => super::hunts::unscanned(&row.done)
                    .iter()
                    .any(|(file, it)| kinds.contains(it) && !files.contains(file)),
                RescanScope::Datasets => false,
                RescanScope::Everything { .. } | RescanScope::Incomplete => {
                    !row.done.excepted.is_empty() || row.done.rule_failures.files > 0 || !files.is_empty()
                }
            };
            if row.version == current && has_one {
                if *scope == RescanScope::Incomplete && !files.is_empty() {
                    row.archive_rescan = Some(ArchiveRescan { files, with_exceptions: true });
                }
                segments += u32::from(row.mark_for_rescan());
            }
        }
        let mut events = self.end_widened_scans(corpus, ruleset, &leased);
        events.push(Event::RescanScheduled { corpus, ruleset, segments });
        events
    }

    /// Discards all of the hunt's results to start a full rescan. Records `until` as the time of the reset.
    pub(super) fn discard_results(&mut self, corpus: CorpusId, ruleset: RulesetId, until: Timestamp) -> Vec<Event> {
        self.changed.insert((corpus, ruleset));
        self.remember_quiet_search(corpus, ruleset);
        self.reset_at.insert((corpus, ruleset), until);
        self.corpus_row(corpus).datasets.recorded_assumed.remove(&ruleset);
        self.first_fresh.insert((corpus, ruleset), self.next_ordinal(corpus));
        self.backdated.retain(|(c, r, _)| (*c, *r) != (corpus, ruleset));
        self.outdated.retain(|(c, r, _)| (*c, *r) != (corpus, ruleset));
        self.remember_exceptions(corpus, ruleset);
        let mut events = self.end_leases(|work| is_scan_for(work, corpus, ruleset));
        self.attempts.retain(|(c, r, _), _| (*c, *r) != (corpus, ruleset));
        let (current, mut segments) = (self.current(ruleset), 0);
        for row in self.results.range_mut(all_segments(corpus, ruleset)).flat_map(|(_, rows)| rows) {
            let is_current = row.version == current;
            segments += u32::from(is_current && row.validity == Validity::Valid);
            row.validity = match row.validity {
                Validity::Valid => Validity::Discarded { counts: !is_current },
                Validity::PendingRescan => Validity::Discarded { counts: false },
                Validity::Discarded { counts } => Validity::Discarded { counts: counts && !is_current },
            };
            if is_current {
                (row.done.scanned_bytes, row.done.bucket_reads) = (0, BucketReads::default());
                row.done.reused_files = 0;
            }
        }
        if let Some(hunt) = self.hunts.get_mut(&(corpus, ruleset, current)) {
            let read_plan = hunt.read_plan.take();
            *hunt = HuntRow { read_plan, ..HuntRow::new(self.now, self.opens_archives[&(corpus, ruleset)]) };
        }
        events.push(Event::RescanScheduled { corpus, ruleset, segments });
        events
    }

    fn repair(
        &mut self,
        corpus: CorpusId,
        rescan: Vec<(RulesetId, Vec<SegmentOrdinal>)>,
        list_now: bool,
        lost_identities: &[SegmentOrdinal],
    ) -> Result<Vec<Event>> {
        let row = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        if list_now {
            row.due_at = row.due_at.min(self.now);
        }
        for segment in lost_identities {
            row.identities.entry(*segment).and_modify(|level| *level = 0);
        }
        let mut events = Vec::new();
        for (ruleset, wanted) in rescan {
            if !self.has_hunted(corpus, ruleset) {
                continue;
            }
            self.changed.insert((corpus, ruleset));
            let (current, mut segments) = (self.current(ruleset), 0);
            let leased = self.leased_rescans(corpus, ruleset);
            for segment in wanted {
                for row in self.results.get_mut(&(corpus, ruleset, segment)).into_iter().flatten() {
                    segments += u32::from(row.version == current && row.mark_for_rescan());
                }
            }
            events.extend(self.end_widened_scans(corpus, ruleset, &leased));
            events.push(Event::RescanScheduled { corpus, ruleset, segments });
        }
        Ok(events)
    }

    pub(super) fn delete_hunt(&mut self, corpus: CorpusId, ruleset: RulesetId) -> Option<Event> {
        let is_leased = self.leases.values().any(|row| is_scan_for(&row.work, corpus, ruleset));
        self.ended.get(&(corpus, ruleset)).filter(|_| !is_leased)?;
        self.ended.remove(&(corpus, ruleset));
        self.hunts.retain(|(c, r, _), _| (*c, *r) != (corpus, ruleset));
        self.results.retain(|(c, r, _), _| (*c, *r) != (corpus, ruleset));
        self.attempts.retain(|(c, r, _), _| (*c, *r) != (corpus, ruleset));
        self.reset_at.remove(&(corpus, ruleset));
        self.corpus_row(corpus).datasets.exempt.remove(&ruleset);
        self.corpus_row(corpus).datasets.recorded_assumed.remove(&ruleset);
        self.opens_archives.remove(&(corpus, ruleset));
        self.archive_formats.remove(&(corpus, ruleset));
        self.first_fresh.remove(&(corpus, ruleset));
        self.backdated.retain(|(c, r, _)| (*c, *r) != (corpus, ruleset));
        self.outdated.retain(|(c, r, _)| (*c, *r) != (corpus, ruleset));
        self.alerts.history.retain(|(c, r, _), _| (*c, *r) != (corpus, ruleset));
        Some(Event::HuntDeleted { corpus, ruleset })
    }

    fn delete_version(&mut self, ruleset: RulesetId, version: RulesetVersion) -> Option<Event> {
        self.versions.get(&(ruleset, version))?;
        // A version is needed while it has a valid result or findings that are still visible.
        let is_needed = |key: SegmentKey| {
            let is_valid =
                |last: &ResultRow| last.version == version && !matches!(last.validity, Validity::Discarded { .. });
            self.last_result(key).is_some_and(is_valid) || self.findings_version(key) == Some(version)
        };
        let is_leased = self.leases.values().any(|row| {
            let uses = |t: &Target| t.ruleset == ruleset && (t.to == version || t.from == Some(version));
            matches!(&row.work, Work::Scan { targets, .. } if targets.iter().any(uses))
        });
        if version == self.current(ruleset)
            || is_leased
            || self.results.keys().filter(|key| key.1 == ruleset).any(|key| is_needed(*key))
        {
            return None;
        }
        self.versions.remove(&(ruleset, version));
        for ((_, r, v), hunt) in &mut self.hunts {
            hunt.is_deleted |= (*r, *v) == (ruleset, version);
        }
        Some(Event::VersionDeleted { ruleset, version })
    }

    fn open_session(&mut self, stamp: Stamp, worker: String) -> Result<Vec<Event>> {
        if worker.is_empty() || worker.len() > 253 {
            return Err(malformed("a worker's name has 1 to 253 bytes"));
        }
        let id = SessionId { index: stamp.index, slot: stamp.first_slot };
        self.sessions.insert(id, SessionRow { worker, opened_at: self.now });
        Ok(vec![Event::SessionOpened { session: id }])
    }

    fn end_sessions(&mut self, sessions: &[SessionId]) -> Vec<Event> {
        let mut events = Vec::new();
        for session in sessions {
            if self.sessions.remove(session).is_none() {
                continue;
            }
            let lost: Vec<_> = self.leases.extract_if(.., |_, row| row.session == *session).collect();
            for (id, lease) in lost {
                events.push(Event::LeaseEnded { lease: id, session: *session });
                events.extend(self.lose_job(id, lease.work));
            }
            events.push(Event::SessionEnded { session: *session });
        }
        events
    }

    fn return_jobs(&mut self, jobs: crate::ReturnedJobs) -> Vec<Event> {
        let session = match jobs {
            crate::ReturnedJobs::Session(session) => session,
            crate::ReturnedJobs::Lease(lease) => {
                let ended = self.leases.remove(&lease).map(|row| Event::LeaseEnded { lease, session: row.session });
                return ended.into_iter().collect();
            }
        };
        let mut events = Vec::new();
        for (lease, row) in self.leases.extract_if(.., |_, row| row.session == session) {
            events.push(Event::LeaseEnded { lease, session });
            let Work::Scan { corpus, segment, targets } = row.work else { continue };
            for target in targets {
                let attempts = self.attempts.entry((corpus, target.ruleset, segment)).or_default();
                attempts.returned += 1;
                let held_ms = self.now.0.saturating_sub(row.granted_at.0);
                attempts.longest_returned_ms = attempts.longest_returned_ms.max(held_ms);
            }
        }
        if self.sessions.remove(&session).is_some() {
            events.push(Event::SessionEnded { session });
        }
        events
    }

    /// Records that a job's worker was lost.
    fn lose_job(&mut self, lease: LeaseId, work: Work) -> Vec<Event> {
        let mut events = Vec::new();
        match work {
            Work::Scan { corpus, segment, targets } => {
                for target in targets {
                    let row = self.attempts.entry((corpus, target.ruleset, segment)).or_default();
                    row.lost += 1;
                    if row.lost == 10 {
                        events.extend(self.abandon(lease, corpus, segment, target));
                    }
                }
            }
            Work::Compact { corpus, sources } => events.push(self.fail_merge(corpus, &sources, "the worker was lost")),
            Work::Index { corpus, segment } => self.fail_index(corpus, segment, "the worker was lost"),
            Work::List { .. } | Work::ListRange { .. } | Work::LookUp { .. } => {}
        }
        events
    }

    fn grant_leases(&mut self, stamp: Stamp, grants: Vec<Grant>) -> Result<Vec<Event>> {
        if grants.len() > 4096 {
            return Err(malformed("at most 4096 grants in one command"));
        }
        let mut events = Vec::new();
        for (slot, grant) in (stamp.first_slot..).zip(grants) {
            let id = LeaseId { index: stamp.index + self.cell.lease_offset, slot };
            let session = grant.session;
            events.push(match self.grant(id, grant) {
                Ok(()) => Event::LeaseGranted { lease: id, session },
                Err(rejection) => Event::Rejected { rejection },
            });
        }
        Ok(events)
    }

    fn grant(&mut self, id: LeaseId, Grant { session, work }: Grant) -> Result<()> {
        if self.refuses_grants(work.corpus()) {
            return Err(Rejection::NotPending);
        }
        if !self.sessions.contains_key(&session) {
            return Err(Rejection::SessionNotLive);
        }
        if !matches!(work, Work::Scan { .. } | Work::Index { .. }) {
            self.check_exclusions(&work)?;
        }
        let attempt = match &work {
            Work::List { corpus } => self.corpora[corpus].failed + 1,
            Work::ListRange { corpus, start, end } => {
                self.start_ranges(*corpus, Keys { start, end: end.as_deref() })?
            }
            Work::LookUp { corpus } => self.corpora[corpus].discovery.look_up_backoff.failures + 1,
            Work::Compact { corpus, sources } => self.start_merge(*corpus, sources)?,
            Work::Index { corpus, segment } => self.check_index(*corpus, *segment)?,
            Work::Scan { corpus, segment, targets } => {
                self.check_job(*corpus, *segment, targets)?;
                let mut attempt = 0;
                for target in targets {
                    let row = self.attempts.entry((*corpus, target.ruleset, *segment)).or_default();
                    row.acquired += 1;
                    attempt = attempt.max(row.acquired);
                }
                attempt
            }
        };
        let through = self.next_ordinal(work.corpus());
        self.leases
            .insert(id, LeaseRow { session, work, attempt, granted_at: self.now, through, appended: Vec::new() });
        Ok(())
    }

    fn check_job(&self, corpus: CorpusId, segment: SegmentOrdinal, targets: &[Target]) -> Result<()> {
        let ascending = targets.windows(2).all(|pair| pair[0].ruleset < pair[1].ruleset);
        if targets.is_empty() || !ascending {
            return Err(malformed("a job's targets are sorted, unique and at least one"));
        }
        if !self.corpora.contains_key(&corpus) {
            return Err(Rejection::UnknownCorpus);
        }
        let is_blocked = self.is_leased(corpus, segment) || self.suspended.contains(&corpus);
        if !self.segments.contains_key(&(corpus, segment)) || is_blocked {
            return Err(Rejection::NotPending);
        }
        for target in targets {
            if !self.rulesets.contains_key(&target.ruleset) {
                return Err(Rejection::UnknownRuleset);
            }
            let from = self.result_row((corpus, target.ruleset, segment)).map(|row| row.version);
            let fits = target.from == from && target.to == self.current(target.ruleset);
            if !fits || !self.is_pending(corpus, target.ruleset, segment) {
                return Err(Rejection::NotPending);
            }
        }
        Ok(())
    }

    fn expand_grant(&self, SegmentGrant { session, corpus, segment, rulesets }: SegmentGrant) -> Grant {
        let target = |ruleset| Target {
            ruleset,
            from: self.result_row((corpus, ruleset, segment)).map(|row| row.version),
            to: if self.rulesets.contains_key(&ruleset) { self.current(ruleset) } else { RulesetVersion(0) },
        };
        Grant { session, work: Work::Scan { corpus, segment, targets: rulesets.into_iter().map(target).collect() } }
    }

    fn expand_results(&self, id: LeaseId, outcome: &AttemptResult, others: Vec<RulesetResult>) -> Vec<RulesetResult> {
        let mut results = others.clone();
        if let Some(LeaseRow { work: Work::Scan { targets, .. }, .. }) = self.leases.get(&id) {
            for Target { ruleset, to, .. } in targets {
                if !others.iter().any(|other| other.ruleset == *ruleset && other.to == *to) {
                    results.push(RulesetResult { ruleset: *ruleset, to: *to, outcome: outcome.clone() });
                }
            }
        }
        results
    }

    fn set_share(&mut self, tenant: Tenant, share: Share) -> Result<Vec<Event>> {
        if share.weight < 1 || share.weight > 10_000 {
            return Err(malformed("a tenant's weight is from 1 to 10000"));
        }
        if share.max_jobs == Some(0) {
            return Err(malformed("a tenant has at least one job at a time; pause its rulesets instead"));
        }
        self.shares.insert(tenant.clone(), share);
        Ok(vec![Event::ShareSet { tenant }])
    }

    fn settle_attempt(&mut self, id: LeaseId, results: &[RulesetResult]) -> Result<Vec<Event>> {
        let lease = self.leases.get(&id).cloned().ok_or(Rejection::LeaseNotLive)?;
        let Work::Scan { corpus, segment, targets } = lease.work else {
            return Err(Rejection::WrongWork);
        };
        self.leases.remove(&id);
        let mut events = vec![Event::LeaseEnded { lease: id, session: lease.session }];
        let stored = &self.corpora[&corpus];
        let level = IdentityLevel(stored.identities.get(&segment).copied().unwrap_or_default());
        let skips_identities = level.contains(stored.spec.identity_level());
        for target in targets {
            if target.to != self.current(target.ruleset) && self.is_check((corpus, target.ruleset, segment), target) {
                continue;
            }
            let of_target = |result: &&RulesetResult| result.ruleset == target.ruleset && result.to == target.to;
            let outcomes: Vec<_> = results.iter().filter(of_target).map(|result| &result.outcome).collect();
            events.extend(match outcomes.as_slice() {
                [] => Vec::new(),
                [AttemptResult::Done(done)] => match self.inconsistency((corpus, target.ruleset, segment), done) {
                    None if !self.follows_setting((corpus, target.ruleset), segment, done) => {
                        let reason = "the worker did not follow the corpus's archive setting; upgrade the worker";
                        self.fail(id, corpus, segment, target, reason, 0)
                    }
                    None => {
                        let key = (corpus, target.ruleset, segment);
                        let plan = AlertPlan { skips_identities, ..self.apply_comparison(key, target.to, id, done) };
                        self.queue_alerts(key, target, id, done, plan);
                        done.index.into_iter().for_each(|report| self.record_index(corpus, segment, report));
                        self.record_scanned_identities(corpus, segment, done);
                        let mut row = ResultRow::new(target.to, id, ScanDone { comparison: None, ..done.clone() });
                        if let Some(kept) =
                            self.findings_object((corpus, target.ruleset, segment)).filter(|_| done.unchanged)
                        {
                            (row.stored_version, row.lease) = (kept.version, kept.lease);
                        }
                        row.values = self.scanned_values(key, target, id, done.values);
                        self.commit_result(corpus, segment, target.ruleset, row)
                    }
                    Some(what) => {
                        let reason = format!("the worker's settlement does not add up: {what}");
                        self.fail(id, corpus, segment, target, &reason, 1)
                    }
                },
                [AttemptResult::Failed { reason }] => self.fail(id, corpus, segment, target, reason, 1),
                [AttemptResult::TransientFailure { reason }] => self.fail(id, corpus, segment, target, reason, 0),
                [_, _, ..] => self.fail(id, corpus, segment, target, "the worker settled one ruleset twice", 1),
            });
        }
        self.prune_acknowledged(corpus, segment);
        Ok(events)
    }

    fn inconsistency(&self, key @ (corpus, _, segment): SegmentKey, done: &ScanDone) -> Option<&'static str> {
        let files = self.segments[&(corpus, segment)].files;
        let ascending = done.excepted.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let inside = done.excepted.iter().all(|(file, _)| file.0 < files);
        let unscanned = super::hunts::unscanned(done);
        let are_matches = done.partly_scanned.is_sorted()
            && unscanned.windows(2).all(|pair| pair[0].0 < pair[1].0)
            && unscanned.iter().all(|(file, _)| file.0 < files)
            && count(done.partly_scanned.iter()) <= done.matched;
        if !ascending || !inside {
            Some("excepted files are not ascending ordinals of the segment")
        } else if u128::from(done.matched) + done.excepted.len() as u128 > u128::from(files) {
            Some("more outcomes than files")
        } else if done.index_excluded > files - done.matched - count(done.excepted.iter()) {
            Some("the index excluded files that are not clean")
        } else if done.rule_failures.files > u64::from(files) {
            Some("rules without an answer about more files than there are")
        } else if done.matched > done.findings {
            Some("fewer findings than matched files")
        } else if !are_matches {
            Some("partly scanned files are not ascending ordinals of matched files")
        } else if done.packed.keys().any(|file| file.0 >= files) {
            Some("packed programs are not files of the segment")
        } else {
            let differs = done.unchanged && self.findings_object(key).map(|it| it.findings) != Some(done.findings);
            archives::inconsistency(files, done)
                .or(differs.then_some("unchanged findings differ from the previous ones"))
        }
    }

    pub(super) fn commit_result(
        &mut self,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        ruleset: RulesetId,
        mut row: ResultRow,
    ) -> Vec<Event> {
        let (key, version) = ((corpus, ruleset, segment), row.version);
        row.lacks_rules = self.withholds(key, version);
        row.values = self.unless_exempt(corpus, ruleset, version, row.values);
        row.values.is_released &= row.values.is_unchecked;
        self.attempts.remove(&key);
        self.backdated.remove(&key);
        self.outdated.remove(&key);
        // A rescan repeats only some files, so those that the index excluded before remain excluded.
        let clean = self.segments[&(corpus, segment)].files - row.done.matched - count(row.done.excepted.iter());
        let earlier = self.result_row(key).filter(|it| it.version == version).map_or(0, |it| it.done.index_excluded);
        row.done.index_excluded = row.done.index_excluded.max(earlier.min(clean));
        // A replaced row of the same version now counts only toward the scanned bytes.
        self.results.entry(key).or_default().push(row);
        self.changed.insert((corpus, ruleset));
        self.update_caught_up_of((corpus, ruleset, version)); // this may complete a superseded version
        vec![Event::SegmentDone { corpus, segment, ruleset, version }]
    }

    fn fail(
        &mut self,
        lease: LeaseId,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        reason: &str,
        count: u32,
    ) -> Vec<Event> {
        let now = self.now;
        let row = self.attempts.entry((corpus, target.ruleset, segment)).or_default();
        row.not_before = now.plus_ms([1_000, 2_000, 4_000][row.failed as usize]);
        row.failed += count;
        row.last_error = Some(reason.chars().take(500).collect());
        let is_abandoned = row.failed == 3;
        let mut events = vec![Event::AttemptFailed { corpus, segment, ruleset: target.ruleset, version: target.to }];
        if is_abandoned {
            events.extend(self.abandon(lease, corpus, segment, target));
        }
        events
    }

    fn abandon(&mut self, lease: LeaseId, corpus: CorpusId, segment: SegmentOrdinal, target: Target) -> Vec<Event> {
        if self.is_check((corpus, target.ruleset, segment), target) {
            return vec![self.abandon_check((corpus, target.ruleset, segment), target)];
        }
        let previous = self.result_row((corpus, target.ruleset, segment));
        let previous = previous.filter(|row| row.validity == Validity::PendingRescan && row.version == target.to);
        if let Some(previous) = previous {
            // Restore the previous result. Nothing was scanned for it.
            let done = ScanDone {
                scanned_bytes: 0,
                bucket_reads: BucketReads::default(),
                reused_files: 0,
                ..previous.done.clone()
            };
            let &ResultRow { is_abandoned, findings_version, stored_version, values, .. } = previous;
            let row = ResultRow {
                is_abandoned,
                findings_version,
                stored_version,
                values,
                ..ResultRow::new(target.to, previous.lease, done)
            };
            return self.commit_result(corpus, segment, target.ruleset, row);
        }
        let files = self.segments[&(corpus, segment)].files;
        let excepted = (0..files).map(|file| (FileOrdinal(file), Exception::Abandoned)).collect();
        let done = ScanDone { excepted, ..ScanDone::default() };
        self.queue_alerts((corpus, target.ruleset, segment), target, lease, &done, AlertPlan::default());
        let mut row = ResultRow { is_abandoned: true, ..ResultRow::new(target.to, lease, done) };
        if let Some(kept) = self.findings_object((corpus, target.ruleset, segment)).filter(|_| self.is_recovery_enabled)
        {
            (row.stored_version, row.lease, row.done.findings) = (kept.version, kept.lease, kept.findings);
            row.findings_version = self.findings_version((corpus, target.ruleset, segment)).unwrap_or(kept.version);
        }
        let mut events = self.commit_result(corpus, segment, target.ruleset, row);
        events.push(Event::SegmentAbandoned { corpus, segment, ruleset: target.ruleset, version: target.to });
        events
    }
}

fn is_scan_for(work: &Work, wanted: CorpusId, ruleset: RulesetId) -> bool {
    let Work::Scan { corpus, targets, .. } = work else { return false };
    *corpus == wanted && targets.iter().any(|target| target.ruleset == ruleset)
}

pub(super) fn count<T>(items: impl Iterator<Item = T>) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}

pub(super) fn malformed(what: &str) -> Rejection {
    Rejection::Malformed { what: what.to_owned() }
}
