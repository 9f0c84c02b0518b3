//! Carries out the steps of moving a tenant between cells, and finds stalled moves.

use std::sync::Arc;

use types::{Digest, Tenant, Timestamp};

use super::{State, cell::conflict, malformed};
use crate::{
    CellCommand, Chunk, Command, DRAIN_TIMEOUT_MS, Event, FREEZE_TIMEOUT_MS, ImportError, LARGE_MOVES_FORMAT,
    LIFECYCLE_FORMAT, MAX_CHUNK_BYTES, MoveStep, Phase, Rejection, Staging, Stamp, StateManifest, TRIAGE_FORMAT,
    Tenancy, TenantState, Triage, Work, cell::MAX_LEASE_FLOOR, policy, transfer::StagingLimits,
};

/// Maximum number of tenants that a cell imports at once. Their manifests take at most 128 MiB.
const MAX_IMPORTS: usize = 16;
/// Extends a move's freeze timeout by 1 ms for every this many segments and scan results.
///
/// The tenant stays frozen while its state is encoded and validated, so a fixed timeout would abort every move of a
/// large tenant.
const ROWS_PER_FROZEN_MS: u64 = 50;
/// A tenant move's freeze timeout grows by 1 ms per this many bytes of triage decisions and policy.
const TRIAGE_BYTES_PER_FROZEN_MS: u64 = 4 << 10;
/// A tenant move's freeze timeout grows by 1 ms per this many entries in the alert outbox.
const ENTRIES_PER_FROZEN_MS: u64 = 10;

impl State {
    /// Returns the state received so far for a tenant that is moving to this cell.
    pub fn staging(&self, tenant: &Tenant) -> Option<&Staging> {
        self.cell.as_ref()?.staged.get(tenant).map(AsRef::as_ref)
    }

    /// Returns the next command that enables the log format required to import `tenant`, or `None` if none is needed.
    /// These commands must be committed before the move's `Prepare` step.
    pub fn format_to_enable(&self, tenant: &Tenant) -> Option<Command> {
        let format = self.staging(tenant)?.format()?;
        if format >= LIFECYCLE_FORMAT && !self.has_lifecycle {
            return Some(Command::EnableLifecycle);
        }
        if format <= self.format {
            return None;
        }
        Command::enabling(format)
    }

    /// Returns whether the state that `manifest` describes may fit only once [`LARGE_MOVES_FORMAT`] is enabled.
    pub fn needs_large_moves(&self, manifest: &StateManifest) -> bool {
        let staged: usize = self.cell.iter().flat_map(|cell| cell.staged.values()).map(|it| it.bytes()).sum();
        self.format < LARGE_MOVES_FORMAT
            && staged + manifest.chunks.len() * MAX_CHUNK_BYTES > StagingLimits::SMALL.bytes
    }

    fn staging_limits(&self) -> StagingLimits {
        if self.format >= LARGE_MOVES_FORMAT { StagingLimits::LARGE } else { StagingLimits::SMALL }
    }

    /// Returns whether any tenant is moving to this cell. If so, storage holds objects that the state does not refer to
    /// yet.
    pub fn is_importing(&self) -> bool {
        self.cell.as_ref().is_some_and(|cell| !cell.staged.is_empty())
    }

    /// Returns the number of tenant imports that have ever begun. If two views of the state have different counts, an
    /// import began in between.
    pub fn imports_begun(&self) -> u64 {
        self.cell.as_ref().map_or(0, |cell| cell.imports_begun)
    }

    /// Returns commands to abort stalled tenant moves. A move has stalled if its tenant has been frozen or draining for
    /// too long.
    pub fn stalled_moves(&self, now: Timestamp) -> Vec<Command> {
        let stalled = self.tenancies().filter(|(tenant, it)| self.deadline(tenant, it).is_some_and(|at| at <= now));
        let abort = |tenant: &Tenant, epoch| {
            Command::Cell(CellCommand::Advance { tenant: tenant.clone(), epoch, step: MoveStep::Abort })
        };
        stalled.map(|(tenant, tenancy)| abort(tenant, tenancy.move_epoch)).collect()
    }

    /// Returns the earliest time at which a move counts as stalled.
    pub fn next_move_deadline(&self) -> Option<Timestamp> {
        self.tenancies().filter_map(|(tenant, tenancy)| self.deadline(tenant, tenancy)).min()
    }

    /// Returns the time at which a tenant's move counts as stalled.
    ///
    /// Returns `None` for a suspended tenant, whose state was restored from a backup. The move may have committed after
    /// the backup was taken, so aborting it would be unsafe.
    fn deadline(&self, tenant: &Tenant, tenancy: &Tenancy) -> Option<Timestamp> {
        let timeout_ms = match (tenancy.phase, tenancy.suspended) {
            (Phase::Draining, false) => DRAIN_TIMEOUT_MS,
            (Phase::Frozen, false) => {
                let corpora = self.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant);
                let rows =
                    corpora.map(|(id, corpus)| corpus.segment_count() as usize * (1 + self.coverage_of(id).count()));
                let deleted = self.deleted_corpora().filter(|deleted| deleted.corpus().key.tenant == *tenant);
                let rows = rows.chain(
                    deleted.map(|deleted| deleted.corpus().segment_count() as usize * (1 + deleted.stored.hunts.len())),
                );
                // These sizes are estimated from counts, not measured. Measuring would encode the tenant's tables for
                // each check, and a new field would make members on different releases compute different deadlines.
                let triage_bytes = self.triage(tenant).map_or(0, Triage::estimated_size) as u64
                    + self.chains.get(tenant).map_or(0, |it| it.estimated_size()) as u64
                    + self.policy(tenant).map_or(0, |it| policy::estimated_size(it)) as u64;
                let queued = self.alerts(tenant).map_or(0, crate::Alerts::weight);
                FREEZE_TIMEOUT_MS
                    + rows.sum::<usize>() as u64 / ROWS_PER_FROZEN_MS
                    + triage_bytes / TRIAGE_BYTES_PER_FROZEN_MS
                    + queued / ENTRIES_PER_FROZEN_MS
            }
            _ => return None,
        };
        Some(tenancy.since.plus_ms(timeout_ms))
    }

    /// Encodes the state of a tenant for the move identified by `epoch`. `source_index` is the index of the last
    /// applied log entry.
    ///
    /// Runs in O(size of the tenant), so call this method on a clone of the state.
    pub fn export_move(
        &self,
        tenant: &Tenant,
        epoch: u64,
        source_index: u64,
    ) -> Result<(StateManifest, Vec<Chunk>), Rejection> {
        let phase = self.phase_for_export(tenant, epoch)?;
        let chunks = self.export(tenant).to_chunks();
        Ok((StateManifest::new(source_index, phase == Phase::Frozen, &chunks), chunks))
    }

    /// Returns the total size of the chunks of [`Self::export_move`], without allocating them. Also runs in O(size of
    /// the tenant).
    pub fn export_move_bytes(&self, tenant: &Tenant, epoch: u64) -> Result<usize, Rejection> {
        self.phase_for_export(tenant, epoch)?;
        Ok(self.export(tenant).encoded_len())
    }

    /// Returns a tenant's phase, if the move identified by `epoch` may export it.
    fn phase_for_export(&self, tenant: &Tenant, epoch: u64) -> Result<Phase, Rejection> {
        let tenancy = self.tenancy_in_cell(tenant)?;
        if !tenancy.phase.is_owner() || tenancy.suspended || epoch == 0 || epoch != tenancy.move_epoch {
            return Err(conflict("export", epoch, tenant, &tenancy));
        }
        Ok(tenancy.phase)
    }

    pub(super) fn advance(
        &mut self,
        stamp: Stamp,
        tenant: &Tenant,
        epoch: u64,
        step: &MoveStep,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let before = self.tenancy_in_cell(tenant)?;
        if let MoveStep::BeginImport { peer } | MoveStep::BeginExport { peer } | MoveStep::Relinquish { peer } = step
            && self.site().is_some_and(|site| site.cell == *peer)
        {
            return Err(malformed("a tenant moves between two different cells".to_owned()));
        }
        let after = before.after(epoch, step, self.lease_index(stamp.index).saturating_add(1));
        let after = after.ok_or_else(|| conflict(step.name(), epoch, tenant, &before))?;
        match (before.phase, step) {
            (Phase::Absent | Phase::Moved, MoveStep::BeginImport { .. }) => self.begin_import(tenant)?,
            (Phase::Exporting, MoveStep::Drain) => {
                self.revoke_leases(|owner, work| owner == tenant && !matches!(work, Work::Scan { .. }), events);
            }
            (Phase::Draining, MoveStep::Revoke) => self.revoke_leases(|owner, _| owner == tenant, events),
            (Phase::Draining, MoveStep::Freeze) if self.leases_of(tenant).next().is_some() => {
                return Err(Rejection::TenancyConflict { what: format!("tenant {tenant} still has running jobs") });
            }
            (Phase::Importing, MoveStep::Prepare { digest }) => drop(self.staged_copy(tenant, *digest)?),
            (Phase::Prepared, MoveStep::Activate { digest, lease_floor }) => {
                self.activate(tenant, *digest, *lease_floor, events)?;
            }
            _ => {}
        }
        if before.phase.is_owner() && !after.phase.is_owner() {
            self.remove_tenant(tenant, events);
        }
        if before.phase.is_importing()
            && !after.phase.is_importing()
            && let Some(cell) = self.cell_mut()
        {
            cell.staged.remove(tenant);
        }
        self.set_tenancy(tenant, after, events);
        Ok(())
    }

    pub(super) fn stage(
        &mut self,
        tenant: &Tenant,
        epoch: u64,
        manifest: Option<StateManifest>,
        chunks: Vec<Chunk>,
    ) -> Result<(), Rejection> {
        let tenancy = self.tenancy_in_cell(tenant)?;
        let limits = self.staging_limits();
        limits.check_parts(manifest.as_ref(), &chunks).map_err(malformed)?;
        if !tenancy.phase.is_importing() || tenancy.suspended || epoch != tenancy.move_epoch {
            return Err(conflict("staging", epoch, tenant, &tenancy));
        }
        let Some(cell) = self.cell_mut().filter(|_| tenancy.phase == Phase::Importing) else {
            return Ok(()); // the copy is sealed
        };
        let others: usize = cell.staged.iter().filter(|(it, _)| *it != tenant).map(|(_, it)| it.bytes()).sum();
        let staging = Arc::make_mut(cell.staged.entry(tenant.clone()).or_default());
        if !staging.add(manifest, chunks, limits.bytes.saturating_sub(others)) {
            return Err(malformed(format!("a cell stages at most {} bytes", limits.bytes)));
        }
        Ok(())
    }

    /// Ends each lease for which `is_revoked` returns `true`. A revocation does not count as a failure or as a lost
    /// worker.
    pub(super) fn revoke_leases(&mut self, is_revoked: impl Fn(&Tenant, &Work) -> bool, events: &mut Vec<Event>) {
        let selects = |work: &Work| self.owner_of(work.corpus()).is_some_and(|tenant| is_revoked(tenant, work));
        let leases: Vec<_> = self.leases().filter(|(_, lease)| selects(&lease.work)).map(|(id, _)| id).collect();
        for lease in leases {
            self.take_lease(lease, events);
        }
    }

    fn begin_import(&mut self, tenant: &Tenant) -> Result<(), Rejection> {
        let cell = self.cell_mut().ok_or(Rejection::NotACell)?;
        if cell.staged.len() >= MAX_IMPORTS {
            let what = format!("this cell is already importing {MAX_IMPORTS} tenants");
            return Err(Rejection::TenancyConflict { what });
        }
        cell.staged.insert(tenant.clone(), Arc::default());
        cell.imports_begun += 1;
        Ok(())
    }

    /// Returns the state that this cell has received for an incoming tenant. Fails if the state is incomplete or cannot
    /// be imported. Also fails if the tenant was not frozen during the export.
    fn staged_copy(&self, tenant: &Tenant, digest: Digest) -> Result<TenantState, Rejection> {
        let is_final = |staging: &&Staging| staging.is_final() && staging.digest() == Some(digest);
        let staging = self.staging(tenant).filter(is_final).ok_or_else(|| Rejection::TenancyConflict {
            what: format!("the staged copy of tenant {tenant} is incomplete, not frozen, or has another digest"),
        })?;
        let limit = self.staging_limits().bytes;
        if staging.encoded_bytes() > limit {
            return Err(malformed(ImportError::TooLarge { limit }.to_string()));
        }
        let copy = staging.assemble().map_err(|error| malformed(error.to_string()))?;
        // The copy may need a log format that is not enabled yet. A member of an older release cannot decode such a
        // copy, so all members must reject it with the same error to avoid diverging.
        if copy.0.format >= TRIAGE_FORMAT && self.format < copy.0.format {
            return Err(malformed(ImportError::Undecodable.to_string()));
        }
        if copy.tenant() != tenant {
            return Err(malformed(format!("the staged copy is of tenant {}", copy.tenant())));
        }
        self.check_free_ids(&copy)?;
        Ok(copy)
    }

    fn activate(
        &mut self,
        tenant: &Tenant,
        digest: Digest,
        lease_floor: u64,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        if lease_floor > MAX_LEASE_FLOOR {
            return Err(malformed("the lease floor is out of range".to_owned()));
        }
        let copy = self.staged_copy(tenant, digest)?;
        // The given floor may be too low. Raise it above every lease that the imported findings refer to, so that new
        // findings cannot overwrite them.
        let hunts = || copy.0.all_corpora().flat_map(|corpus| corpus.hunts.values());
        let findings = hunts().flat_map(|hunt| hunt.coverage.findings());
        let alerted = copy.0.deleted.iter().flat_map(|deleted| deleted.alerted_objects());
        let queued = copy.0.alerts.iter().flat_map(|alerts| alerts.objects()).map(|(.., object)| object.lease);
        let pinned = copy.0.pins().chain(copy.0.objects_of_effects()).map(|pin| pin.lease);
        let values = hunts().flat_map(|hunt| hunt.coverage.values_objects()).map(|(_, object)| object.lease);
        let leases = findings.map(|(_, found)| found.lease).chain(values).chain(queued).chain(pinned);
        let leases = leases.chain(alerted.map(|(.., object)| object.lease));
        let floor = leases.map(|lease| lease.index + 1).fold(lease_floor, u64::max);
        // Do not subtract the current log index from the floor. This cell may be restored from a backup and activate
        // the tenant again. It must then still avoid the lease IDs that it granted before the restore.
        let cell = self.cell_mut().ok_or(Rejection::NotACell)?;
        cell.lease_offset = cell.lease_offset.max(floor);
        self.insert_tenant(&copy, events);
        Ok(())
    }
}
