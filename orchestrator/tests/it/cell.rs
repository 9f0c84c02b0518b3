//! Test harness: cells of one site, and a move that is driven step by step.

use futures::{TryStreamExt as _, stream};
use protocol::{
    Channel,
    v1::{self, MoveStep, scan_client::ScanClient, state_part::Part, tenancies_client::TenanciesClient},
};
use store::Store;
use tonic::{Code, Status};
use types::Digest;

use crate::cluster::Cluster;

/// The tenant that moves. The helpers of [`Cluster`] act for it.
pub(crate) const TENANT: &str = "default";

/// A cell of one member.
pub(crate) struct Cell {
    pub(crate) cluster: Cluster,
    name: &'static str,
}

impl Cell {
    /// Starts the cells `a`, which serves [`TENANT`] at epoch 1, and `b`.
    pub(crate) async fn start_pair() -> (Self, Self) {
        let (a, b) = tokio::join!(Self::start("a"), Self::start("b"));
        a.claim(TENANT).await;
        (a, b)
    }

    pub(crate) async fn start(name: &'static str) -> Self {
        let cell = Self { cluster: Cluster::start_with(1, &["--session-ttl-ms", "120000"]).await, name };
        let request = v1::JoinSiteRequest { site_id: "site".to_owned(), cell: name.to_owned() };
        cell.client().join_site(request).await.unwrap();
        cell
    }

    pub(crate) fn channel(&self) -> Channel {
        self.cluster.dialer.channel(self.cluster.address(0)).unwrap()
    }

    pub(crate) fn client(&self) -> TenanciesClient<Channel> {
        TenanciesClient::new(self.channel())
    }

    pub(crate) fn store(&self) -> Store {
        Store::open(&self.cluster.storage_url()).unwrap()
    }

    pub(crate) async fn claim(&self, tenant: &str) {
        let request = v1::ClaimTenantRequest { tenant: tenant.to_owned(), epoch: 1, allowed_prefixes: None };
        self.client().claim_tenant(request).await.unwrap();
    }

    pub(crate) async fn tenancy(&self) -> v1::Tenancy {
        let listed = self.client().list_tenancies(v1::ListTenanciesRequest { tenant: TENANT.to_owned() }).await;
        listed.unwrap().into_inner().tenancies.pop().unwrap_or_default()
    }

    pub(crate) async fn put_corpus(&self, tenant: &str, url: &str) -> Result<(), Status> {
        let key = Some(v1::Key { tenant: tenant.to_owned(), name: "files".to_owned() });
        let request =
            v1::PutCorpusRequest { key, url: url.to_owned(), listing_interval_ms: 3_600_000, ..Default::default() };
        ScanClient::new(self.channel()).put_corpus(request).await.map(drop)
    }

    /// Returns the caller and the change of each audit record of a step.
    pub(crate) async fn audited_steps(&self) -> Vec<(String, String)> {
        let records = ScanClient::new(self.channel()).list_audit(v1::ListAuditRequest::default()).await.unwrap();
        let records: Vec<_> = records.into_inner().try_collect().await.unwrap();
        assert!(records.iter().all(|record| !record.call.contains("State") && !record.call.contains("Objects")));
        let steps =
            records.into_iter().filter(|record| record.call == "Tenancies/Advance" && record.refused.is_empty());
        steps.map(|record| (record.caller, record.change)).collect()
    }
}

/// A move that has begun in both cells.
pub(crate) struct Move<'c> {
    pub(crate) source: &'c Cell,
    pub(crate) target: &'c Cell,
    pub(crate) epoch: u64,
}

impl<'c> Move<'c> {
    pub(crate) async fn begin(source: &'c Cell, target: &'c Cell, epoch: u64) -> Self {
        let begun = Self { source, target, epoch };
        begun.step(target, MoveStep::BeginImport).await;
        begun.step(source, MoveStep::BeginExport).await;
        begun
    }

    pub(crate) fn id(&self) -> Option<v1::MoveId> {
        Some(v1::MoveId { tenant: TENANT.to_owned(), epoch: self.epoch })
    }

    pub(crate) async fn step(&self, cell: &Cell, step: MoveStep) -> v1::Tenancy {
        self.try_step(cell, step, &[], 0).await.unwrap()
    }

    async fn try_step(&self, cell: &Cell, step: MoveStep, digest: &[u8], floor: u64) -> Result<v1::Tenancy, Status> {
        let peer = if cell.name == self.source.name { self.target.name } else { self.source.name };
        let request = v1::AdvanceRequest {
            id: self.id(),
            step: step.into(),
            peer: peer.to_owned(),
            digest: digest.to_vec(),
            lease_floor: floor,
            requested_by: "ada".to_owned(),
        };
        Ok(cell.client().advance(request).await?.into_inner().tenancy.unwrap())
    }

    pub(crate) async fn export(&self, known_chunks: Vec<Vec<u8>>) -> Result<v1::ImportStateRequest, Status> {
        let request = v1::ExportStateRequest { id: self.id(), known_chunks };
        let mut parts = self.source.client().export_state(request).await?.into_inner();
        let mut import = v1::ImportStateRequest { id: self.id(), ..Default::default() };
        while let Some(part) = parts.message().await? {
            match part.part.unwrap() {
                Part::Manifest(manifest) => import.manifest = Some(manifest),
                Part::Chunk(chunk) => import.chunks.push(chunk),
            }
        }
        Ok(import)
    }

    /// Copies the state, and returns its digest.
    pub(crate) async fn stage(&self) -> Result<Vec<u8>, Status> {
        let staged = self.target.client().import_state(self.export(Vec::new()).await?).await?.into_inner();
        assert_eq!(staged.missing_chunks.len(), 0);
        Ok(staged.digest)
    }

    /// Completes the move.
    pub(crate) async fn cut_over(&mut self) {
        self.hand_off().await;
        self.activate().await;
    }

    /// Activates the tenant that the source has handed off.
    pub(crate) async fn activate(&self) {
        let moved = self.source.tenancy().await;
        self.try_step(self.target, MoveStep::Activate, &moved.digest, moved.lease_floor).await.unwrap();
    }

    /// Commits the move in the source. Restarts it if the source aborts it, which can happen on a slow machine.
    pub(crate) async fn hand_off(&mut self) {
        while let Err(status) = self.try_hand_off().await {
            assert_eq!(status.code(), Code::Aborted, "{status:?}");
            assert_eq!(self.source.tenancy().await.aborted_through, self.epoch, "{status:?}");
            self.step(self.target, MoveStep::Discard).await;
            *self = Self::begin(self.source, self.target, self.epoch + 1).await;
        }
    }

    async fn try_hand_off(&self) -> Result<(), Status> {
        for step in [MoveStep::Drain, MoveStep::Revoke, MoveStep::Freeze] {
            self.try_step(self.source, step, &[], 0).await?;
        }
        let digest = self.stage().await?;
        self.try_step(self.target, MoveStep::Prepare, &digest, 0).await?;
        self.try_step(self.source, MoveStep::Handoff, &digest, 0).await.map(drop)
    }

    /// Sends objects to the target, and returns how many were written and kept.
    pub(crate) async fn write(&self, parts: Vec<v1::ObjectPart>, overwrite: bool) -> Result<(u64, u64), Status> {
        let response = self.write_if(parts, overwrite, Vec::new()).await?;
        Ok((response.written, response.kept))
    }

    /// Sends objects to the target, on the condition that it has the `expected` versions.
    pub(crate) async fn write_if(
        &self,
        parts: Vec<v1::ObjectPart>,
        overwrite: bool,
        expected: Vec<v1::ObjectStat>,
    ) -> Result<v1::WriteObjectsResponse, Status> {
        let mut first = Some(v1::WriteObjectsRequest { id: self.id(), overwrite, part: None, expected });
        let request = |part| v1::WriteObjectsRequest { part: Some(part), ..first.take().unwrap_or_default() };
        let requests: Vec<_> = parts.into_iter().map(request).collect();
        Ok(self.target.client().write_objects(stream::iter(requests)).await?.into_inner())
    }

    pub(crate) async fn read(&self, keys: &[&str]) -> Result<Vec<v1::ObjectPart>, Status> {
        let request = v1::ReadObjectsRequest { id: self.id(), keys: keys.iter().map(ToString::to_string).collect() };
        self.source.client().read_objects(request).await?.into_inner().try_collect().await
    }
}

/// Returns the upload parts of an object that is small enough to fit in one part.
pub(crate) fn object(key: &str, content: &[u8]) -> Vec<v1::ObjectPart> {
    let sha256 = Digest::of(content).as_bytes().to_vec();
    let start = v1::ObjectStat { key: key.to_owned(), bytes: content.len() as u64, sha256 };
    vec![v1::ObjectPart { start: Some(start), data: content.to_vec() }]
}

/// Returns the segment and the manifest of the files `large` and `small`.
pub(crate) fn segment() -> (v1::Segment, corpus::Manifest) {
    let file = |key: &str, size| corpus::FileEntry { key: key.into(), size, etag: "1".to_owned() };
    let manifest = corpus::Manifest { files: vec![file("large", 9), file("small", 1)], discriminator: 0 };
    (v1::Segment::new(types::SegmentOrdinal(0), &manifest.descriptor()), manifest)
}
