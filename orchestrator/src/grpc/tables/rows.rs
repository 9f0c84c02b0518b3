//! Table schemas and row generators. Column names match the corresponding fields of `--json` output.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use protocol::v1::{self, cell::Value};
use scheduling::{Corpus, HuntState, Priority, State, Work};
use serde_json::json;
use types::{CorpusId, CorpusSelection, Name};

use super::super::{
    gate::is_listed,
    redact::Redactor,
    views::{held_files, units_dropped},
};
use crate::cluster::Member;

/// The snapshot from which rows are generated.
pub(super) struct Source<'a> {
    /// The tenant whose rows are generated, or an empty string for all tenants.
    pub(super) tenant: &'a str,
    pub(super) state: &'a State,
    pub(super) members: Vec<Member>,
    /// ID of the leader, or 0 if unknown.
    pub(super) leader: u64,
    pub(super) redactor: Redactor,
}

/// Callback that receives a row. Returns `Break` to stop.
type Emit<'e> = &'e mut dyn FnMut(Vec<v1::Cell>) -> ControlFlow<()>;

pub(super) struct Table {
    pub(super) name: &'static str,
    about: &'static str,
    /// Column names. A trailing `#` marks an integer column.
    columns: &'static [&'static str],
    pub(super) rows: fn(&Source<'_>, Emit<'_>) -> ControlFlow<()>,
}

pub(super) const TABLES: &[Table] = &[
    Table {
        name: "tenants",
        about: "owners of corpora and rulesets",
        columns: &["tenant", "corpora#", "rulesets#", "stored_files#", "stored_bytes#"],
        rows: tenants,
    },
    Table {
        name: "corpora",
        about: "corpora, with their locations and listing status",
        columns: &[
            "corpus_id#",
            "tenant",
            "corpus",
            "url",
            "segments#",
            "stored_files#",
            "stored_bytes#",
            "gone_files#",
            "max_file_bytes#",
            "listing_interval_ms#",
            "listing_now#",
            "created_at_ms#",
            "last_listed_at_ms#",
            "listing_error",
            "datasets",
            "include",
            "exclude",
            "archives",
            "adaptive_listing#",
            "events",
            "index_percent#",
            "compaction#",
            "all_hashes#",
            "read_budget",
            "host_pattern",
            "gating_rulesets",
            "max_container_bytes#",
            "scan_large_files#",
            "dataset_roles",
        ],
        rows: corpora,
    },
    Table {
        name: "segments",
        about: "groups of files, the unit of scheduling",
        columns: &[
            "corpus_id#",
            "tenant",
            "corpus",
            "segment#",
            "files#",
            "bytes#",
            "gone_files#",
            "leased#",
            "manifest",
        ],
        rows: segments,
    },
    Table {
        name: "rulesets",
        about: "rulesets, with their state and current version",
        columns: &["ruleset_id#", "tenant", "ruleset", "state", "priority", "version#", "rules#", "corpora", "engine"],
        rows: rulesets,
    },
    Table {
        name: "versions",
        about: "every version of every ruleset",
        columns: &[
            "ruleset_id#",
            "tenant",
            "ruleset",
            "version#",
            "current#",
            "digest",
            "put_at_ms#",
            "source_bytes#",
            "units_new#",
            "units_carried#",
            "engine",
            "author",
            "units_dropped#",
        ],
        rows: versions,
    },
    Table {
        name: "hunts",
        about: "one ruleset version in one corpus, with its receipt",
        columns: &[
            "tenant",
            "ruleset",
            "version#",
            "corpus",
            "state",
            "stored_files#",
            "stored_bytes#",
            "matched#",
            "clean#",
            "timed_out#",
            "crashed#",
            "too_large#",
            "unreadable#",
            "gone#",
            "abandoned#",
            "pending_files#",
            "findings#",
            "done_bytes#",
            "scanned_bytes#",
            "started_at_ms#",
            "caught_up_at_ms#",
            "archives_enabled#",
            "archive_files#",
            "archive_members#",
            "archive_expanded_bytes#",
            "archive_incomplete#",
            "archive_problems",
            "index_excluded#",
            "bucket_requests#",
            "bucket_bytes#",
            "partly_scanned#",
            "held_files#",
            "reused_files#",
            "packed_programs#",
            "unchecked_files#",
        ],
        rows: hunts,
    },
    Table {
        name: "leases",
        about: "jobs that workers are running",
        columns: &[
            "lease",
            "session",
            "worker",
            "job",
            "tenant",
            "corpus",
            "segment#",
            "rulesets#",
            "attempt#",
            "granted_at_ms#",
        ],
        rows: leases,
    },
    Table {
        name: "sessions",
        about: "connected workers of all tenants",
        columns: &["session", "worker", "leases#", "opened_at_ms#"],
        rows: sessions,
    },
    Table {
        name: "exceptions",
        about: "files without a scan result",
        columns: &[
            "tenant",
            "ruleset",
            "version#",
            "corpus",
            "segment#",
            "file#",
            "reason",
            "last_error",
            "manifest",
            "archive_problems",
        ],
        rows: exceptions,
    },
    Table {
        name: "members",
        about: "orchestrators in the cluster",
        columns: &["node_id#", "address", "role"],
        rows: members,
    },
];

impl Table {
    pub(super) fn to_wire(&self) -> v1::Table {
        let column = |name: &&str| match name.strip_suffix('#') {
            Some(name) => v1::Column { name: name.to_owned(), integer: true },
            None => v1::Column { name: (*name).to_owned(), integer: false },
        };
        v1::Table {
            name: self.name.to_owned(),
            about: self.about.to_owned(),
            columns: self.columns.iter().map(column).collect(),
        }
    }
}

impl<'a> Source<'a> {
    fn corpora(&self) -> impl Iterator<Item = (CorpusId, &'a Corpus)> {
        self.state.corpora().filter(|(_, corpus)| is_listed(self.state, self.tenant, &corpus.key.tenant))
    }
}

fn integer(number: impl Into<u64>) -> v1::Cell {
    // Saturate at SQL's largest integer.
    v1::Cell { value: Some(Value::Integer(i64::try_from(number.into()).unwrap_or(i64::MAX))) }
}

fn text(text: impl ToString) -> v1::Cell {
    v1::Cell { value: Some(Value::Text(text.to_string())) }
}

fn sorted(mut json: serde_json::Value) -> serde_json::Value {
    json.sort_all_objects();
    json
}

fn or_null<T>(value: Option<T>, cell: impl FnOnce(T) -> v1::Cell) -> v1::Cell {
    value.map_or_else(v1::Cell::default, cell)
}

fn tenants(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    let mut tenants: BTreeMap<&Name, [u64; 4]> = BTreeMap::new();
    for (_, corpus) in source.corpora() {
        let [corpora, _, files, bytes] = tenants.entry(&corpus.key.tenant.0).or_default();
        (*corpora, *files, *bytes) = (*corpora + 1, *files + corpus.files, bytes.saturating_add(corpus.bytes));
    }
    for (_, ruleset) in listed_rulesets(source) {
        tenants.entry(&ruleset.key.tenant.0).or_default()[1] += 1;
    }
    for (tenant, numbers) in tenants {
        emit([text(tenant)].into_iter().chain(numbers.map(integer)).collect())?;
    }
    ControlFlow::Continue(())
}

fn corpora(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (id, corpus) in source.corpora() {
        let (spec, listing) = (&corpus.spec, &corpus.listing);
        emit(vec![
            integer(id.0),
            text(&corpus.key.tenant),
            text(&corpus.key.name),
            text(&spec.url),
            integer(corpus.segment_count()),
            integer(corpus.files),
            integer(corpus.bytes),
            integer(corpus.gone_files),
            integer(spec.max_file_bytes),
            integer(spec.listing_interval_ms),
            integer(corpus.is_listing()),
            integer(corpus.created_at.0),
            or_null(listing.last_done_at, |at| integer(at.0)),
            or_null(listing.last_error.as_ref(), text),
            text(json!(spec.datasets)),
            text(json!(spec.include)),
            text(json!(spec.exclude)),
            or_null(spec.archives, |limits| text(json!(limits.without_containers()))),
            integer(spec.adaptive_listing),
            or_null(spec.events.as_ref(), text),
            or_null(spec.index, |index| integer(index.percent)),
            integer(!spec.no_compaction),
            integer(spec.all_hashes),
            or_null(spec.read_budget, text),
            or_null(spec.host_pattern.as_ref(), |pattern| text(pattern.summary())),
            text(json!(spec.gating_rulesets)),
            integer(spec.max_container_bytes()),
            integer(spec.scans_large_files()),
            text(json!(spec.dataset_roles)),
        ])?;
    }
    ControlFlow::Continue(())
}

fn segments(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    let scans = source.state.leases().filter_map(|(_, lease)| match &lease.work {
        Work::Scan { corpus, segment, .. } => Some((*corpus, *segment)),
        Work::List { .. }
        | Work::ListRange { .. }
        | Work::LookUp { .. }
        | Work::Compact { .. }
        | Work::Index { .. } => None,
    });
    let leased: BTreeSet<_> = scans.collect();
    for (id, corpus) in source.corpora() {
        let gone: BTreeMap<_, _> = corpus.gone().map(|(segment, files)| (segment, files.len())).collect();
        for (ordinal, segment) in corpus.segments() {
            emit(vec![
                integer(id.0),
                text(&corpus.key.tenant),
                text(&corpus.key.name),
                integer(ordinal.0),
                integer(segment.files),
                integer(segment.bytes),
                integer(gone.get(&ordinal).copied().unwrap_or(0)),
                integer(leased.contains(&(id, ordinal))),
                text(segment.manifest),
            ])?;
        }
    }
    ControlFlow::Continue(())
}

fn listed_rulesets<'s>(source: &'s Source<'_>) -> impl Iterator<Item = (types::RulesetId, &'s scheduling::Ruleset)> {
    let (state, tenant) = (source.state, source.tenant);
    state.rulesets().filter(move |(_, it)| !it.is_hidden() && is_listed(state, tenant, &it.key.tenant))
}

fn rulesets(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (id, ruleset) in listed_rulesets(source) {
        let priority = match ruleset.priority {
            Priority::Urgent => "urgent",
            Priority::Sweep => "sweep",
            Priority::Background => "background",
        };
        let corpora = match &ruleset.corpora {
            CorpusSelection::All => None,
            CorpusSelection::Named(names) => Some(names),
        };
        emit(vec![
            integer(id.0),
            text(&ruleset.key.tenant),
            text(&ruleset.key.name),
            text(ruleset.state),
            text(priority),
            integer(ruleset.current().number.0),
            integer(ruleset.units().len() as u64),
            or_null(corpora, |names| text(json!(names))),
            text(ruleset.current().engine),
        ])?;
    }
    ControlFlow::Continue(())
}

fn versions(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (id, ruleset) in listed_rulesets(source) {
        for version in &ruleset.versions {
            emit(vec![
                integer(id.0),
                text(&ruleset.key.tenant),
                text(&ruleset.key.name),
                integer(version.number.0),
                integer(version.number == ruleset.current().number),
                text(version.digest),
                integer(version.put_at.0),
                integer(version.source_bytes),
                integer(version.units_new),
                integer(version.units_carried),
                text(version.engine),
                or_null(version.by.as_ref(), text),
                or_null(units_dropped(ruleset, version), integer),
            ])?;
        }
    }
    ControlFlow::Continue(())
}

fn hunts(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for hunt in source.state.listed_hunts(|owner| is_listed(source.state, source.tenant, owner)) {
        let state = match hunt.state {
            HuntState::Running => "running",
            HuntState::CaughtUp => "caught_up",
            HuntState::Paused => "paused",
            HuntState::Superseded => "superseded",
            HuntState::Retired => "retired",
        };
        let outcomes = hunt.outcomes;
        emit(vec![
            text(&hunt.ruleset.tenant),
            text(&hunt.ruleset.name),
            integer(hunt.version.number.0),
            text(&hunt.corpus.name),
            text(state),
            integer(hunt.stored_files),
            integer(hunt.stored_bytes),
            integer(outcomes.matched),
            integer(outcomes.clean),
            integer(outcomes.timed_out),
            integer(outcomes.crashed),
            integer(outcomes.too_large),
            integer(outcomes.unreadable),
            integer(outcomes.gone),
            integer(outcomes.abandoned),
            integer(hunt.pending_files),
            integer(hunt.findings),
            integer(hunt.done_bytes),
            integer(hunt.scanned_bytes),
            integer(hunt.started_at.0),
            or_null(hunt.caught_up_at, |at| integer(at.0)),
            integer(hunt.archives.enabled),
            integer(hunt.archives.files),
            integer(hunt.archives.members),
            integer(hunt.archives.expanded_bytes),
            integer(hunt.archives.incomplete),
            text(sorted(json!(hunt.archives.problems))),
            integer(hunt.index_excluded),
            integer(hunt.bucket_reads.requests),
            integer(hunt.bucket_reads.bytes),
            integer(hunt.partly_scanned),
            integer(held_files(source.state, &hunt)),
            integer(hunt.reused_files),
            integer(hunt.packed_programs),
            integer(unchecked_files(source.state, &hunt)),
        ])?;
    }
    ControlFlow::Continue(())
}

fn unchecked_files(state: &State, hunt: &scheduling::HuntView) -> u64 {
    match (state.corpus(hunt.corpus_id), state.coverage(hunt.corpus_id, hunt.ruleset_id)) {
        (Some(corpus), Some(coverage)) if hunt.unchecked_segments > 0 => coverage.unchecked_files(corpus),
        _ => 0,
    }
}

fn leases(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (id, lease) in source.state.leases() {
        let (job, corpus, segment, rulesets) = match &lease.work {
            Work::Scan { corpus, segment, targets } => ("scan", corpus, Some(segment), Some(targets.len() as u64)),
            Work::List { corpus } => ("list", corpus, None, None),
            Work::ListRange { corpus, .. } => ("list_range", corpus, None, None),
            Work::LookUp { corpus } => ("look_up", corpus, None, None),
            Work::Compact { corpus, .. } => ("compact", corpus, None, None),
            Work::Index { corpus, segment } => ("index", corpus, Some(segment), None),
        };
        let Some(corpus) =
            source.state.corpus(*corpus).filter(|corpus| is_listed(source.state, source.tenant, &corpus.key.tenant))
        else {
            continue;
        };
        emit(vec![
            text(id),
            text(lease.session),
            or_null(source.state.session(lease.session), |session| text(&session.worker)),
            text(job),
            text(&corpus.key.tenant),
            text(&corpus.key.name),
            or_null(segment, |segment| integer(segment.0)),
            or_null(rulesets, integer),
            integer(lease.attempt),
            integer(lease.granted_at.0),
        ])?;
    }
    ControlFlow::Continue(())
}

fn sessions(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (id, session) in source.state.sessions() {
        emit(vec![
            text(id),
            text(&session.worker),
            integer(session.leases.len() as u64),
            integer(session.opened_at.0),
        ])?;
    }
    ControlFlow::Continue(())
}

fn exceptions(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for (corpus_id, corpus) in source.corpora() {
        for (ruleset, coverage) in source.state.coverage_of(corpus_id) {
            let Some(ruleset) = source.state.ruleset(ruleset).filter(|it| !it.is_hidden()) else { continue };
            for (segment, files) in coverage.excepted() {
                let error = coverage.abandon_reason(segment);
                let error = error.map(|error| source.redactor.error(source.state, &ruleset.key, error));
                for (file, exception) in files {
                    let reason = coverage.reasons_of(segment).and_then(|reasons| reasons.get(*file));
                    let archive = coverage.archives_of(segment).and_then(|archives| archives.listed.get(file));
                    let problems = archive.map(|archive| &archive.problems).filter(|problems| !problems.is_empty());
                    emit(vec![
                        text(&corpus.key.tenant),
                        text(&ruleset.key.name),
                        or_null(coverage.done_version(segment), |version| integer(version.0)),
                        text(&corpus.key.name),
                        integer(segment.0),
                        integer(file.0),
                        text(exception),
                        or_null(reason.or(error), text),
                        or_null(corpus.segment(segment), |segment| text(segment.manifest)),
                        or_null(problems, |problems| text(json!(problems))),
                    ])?;
                }
            }
        }
    }
    ControlFlow::Continue(())
}

fn members(source: &Source<'_>, emit: Emit<'_>) -> ControlFlow<()> {
    for Member { id, address, voter } in &source.members {
        let role = match voter {
            _ if *id == source.leader => "leader",
            true => "follower",
            false => "learner",
        };
        emit(vec![integer(*id), text(address), text(role)])?;
    }
    ControlFlow::Continue(())
}
