//! Tests plans in a simulated Kubernetes cluster where pods start, members catch up and the operator can crash
//! anywhere.
//!
//! After every step, the simulation checks that a majority of voters is up, that one member changes at a time, and that
//! the cluster is bootstrapped only once.

mod members;
mod objects;
mod predecessors;
mod recovery;
mod rolling_updates;

use std::collections::{BTreeMap, BTreeSet};

use crd::{Access, Orchestrator, OrchestratorSpec, OrchestratorStatus, RecoveryStatus, RetainPolicy};
use jiff::{SignedDuration, Timestamp};

use super::{
    access::Stage,
    observed::{Claim, Member, MemberReport, Observed, Pod, RECOVER_FROM, Set},
    plan::{Plan, SetPlan, Step, plan},
    search::{Found, Search},
    status,
};
use crate::runtime::{orchestrators::member_address, volumes};

/// Simulated time between reconciles.
const RECONCILE_INTERVAL: SignedDuration = SignedDuration::from_secs(10);
/// Location of the backups.
const BACKUPS: &str = "s3://bucket/backups";

/// The contents of a member's volume.
#[derive(Clone, Debug, Default)]
struct Disk {
    node_id: u64,
    cluster_id: String,
    /// Requested size of the volume. `capacity` is its actual size.
    bytes: u128,
    capacity: u128,
    recovery: Option<String>,
}

#[derive(Clone, Debug)]
struct SimulatedPod {
    uid: String,
    template: String,
    /// Number of reconciles until the pod responds.
    starting: u32,
    /// Whether it is partitioned or crashing.
    unresponsive: bool,
    created: Timestamp,
}

/// A simulated Kubernetes cluster with one Orchestrator.
struct Simulation {
    resource: Orchestrator,
    set: Option<Set>,
    disks: BTreeMap<i32, Disk>,
    pods: BTreeMap<i32, SimulatedPod>,
    /// Raft membership: ID, address, voter flag and lag.
    members: Vec<Member>,
    leader: u64,
    next_id: u64,
    next_uid: u32,
    bootstraps: u32,
    /// Maximum volume size. A larger new volume is never provisioned.
    max_volume_bytes: u128,
    template: String,
    requested: String,
    may_upgrade: bool,
    /// Template whose pods are rejected, as with a priority class that does not exist.
    rejected_template: Option<&'static str>,
    now: Timestamp,
    no_quorum_since: Option<Timestamp>,
    /// The result of a search for previous clusters.
    search: Option<Search>,
    history: Vec<String>,
}

impl Simulation {
    fn new(replicas: i32) -> Self {
        let spec: OrchestratorSpec =
            serde_json::from_value(serde_json::json!({ "replicas": replicas, "storage": { "url": "s3://bucket/x" } }))
                .unwrap();
        let mut resource = Orchestrator::new("x", spec);
        resource.metadata.namespace = Some("n".to_owned());
        resource.metadata.uid = Some("uid".to_owned());
        Self {
            resource,
            set: None,
            disks: BTreeMap::new(),
            pods: BTreeMap::new(),
            members: Vec::new(),
            leader: 0,
            next_id: 1,
            next_uid: 1,
            bootstraps: 0,
            max_volume_bytes: 1 << 40,
            template: "t1".to_owned(),
            requested: "r1".to_owned(),
            may_upgrade: false,
            rejected_template: None,
            now: Timestamp::UNIX_EPOCH,
            no_quorum_since: None,
            search: Some(Search::Found(Found { backups: Vec::new(), clusters: Some(Vec::new()) })),
            history: Vec::new(),
        }
    }

    /// Returns a cluster that started an hour ago.
    fn settled(replicas: i32) -> Self {
        let mut sim = Self::new(replicas);
        sim.run();
        sim.now += SignedDuration::from_hours(1);
        sim.history.clear();
        sim
    }

    /// Returns a cluster that lost a majority of its volumes and has reported that for a while.
    fn lost() -> Self {
        let mut sim = Self::settled(3);
        sim.lose_volume(0);
        sim.lose_volume(1);
        sim.run();
        sim
    }

    /// Sets or removes the recovery annotation.
    fn annotate(&mut self, from: Option<&str>) {
        let annotation = from.map(|from| [(RECOVER_FROM.to_owned(), from.to_owned())].into());
        self.resource.metadata.annotations = annotation;
    }

    /// Changes the pod template through the spec.
    fn change_template(&mut self, template: &str) {
        (self.template, self.requested) = (template.to_owned(), format!("spec for {template}"));
        let generation = self.resource.metadata.generation.get_or_insert(1);
        *generation += 1;
    }

    fn status(&mut self) -> &mut OrchestratorStatus {
        self.resource.status.get_or_insert_default()
    }

    fn observe(&self) -> Observed {
        let pods = self.pods.iter().map(|(ordinal, pod)| (*ordinal, self.observe_pod(*ordinal, pod)));
        let claims = self.disks.iter().map(|(ordinal, disk)| {
            let Disk { bytes: requested, capacity, recovery, .. } = disk.clone();
            (
                *ordinal,
                Claim {
                    requested,
                    capacity,
                    recovery,
                    bound: capacity > 0,
                    unbound: capacity == 0,
                    terminating: false,
                },
            )
        });
        Observed {
            resource: self.resource.clone(),
            set: self.set.clone(),
            pods: pods.collect(),
            claims: claims.collect(),
            template: self.template.clone(),
            requested: self.requested.clone(),
            stage: Stage::default(),
            may_upgrade: self.may_upgrade,
            capacity: None,
            resize_error: None,
            problem: None,
            no_quorum_since: self.no_quorum_since,
            search: self.search.clone(),
            now: self.now,
        }
    }

    /// Returns the status and reason of a condition.
    fn condition(&self, name: &str) -> (String, String) {
        let conditions = self.resource.status.iter().flat_map(|status| &status.conditions);
        let mut found = conditions.filter(|condition| condition.type_ == name);
        found.next().map(|condition| (condition.status.clone(), condition.reason.clone())).unwrap_or_default()
    }

    fn up(&self, ordinal: i32) -> bool {
        self.pods.get(&ordinal).is_some_and(|pod| pod.starting == 0 && !pod.unresponsive)
    }

    /// Counts the voters whose pod runs with that member's volume.
    fn voters_up(&self) -> usize {
        let up = |member: &&Member| {
            member.voter && self.disks.iter().any(|(ordinal, disk)| disk.node_id == member.node_id && self.up(*ordinal))
        };
        self.members.iter().filter(up).count()
    }

    fn voters(&self) -> usize {
        self.members.iter().filter(|member| member.voter).count()
    }

    fn quorum(&self) -> bool {
        self.voters() > 0 && self.voters_up() > self.voters() / 2
    }

    fn observe_pod(&self, ordinal: i32, pod: &SimulatedPod) -> Pod {
        let disk = self.disks.get(&ordinal).cloned().unwrap_or_default();
        let member = self.members.iter().find(|member| member.node_id == disk.node_id && disk.node_id != 0);
        let (leads, quorum) = (self.leader == disk.node_id && disk.node_id != 0, self.quorum());
        let report = (pod.starting == 0 && !pod.unresponsive).then(|| MemberReport {
            node_id: disk.node_id,
            cluster_id: disk.cluster_id.clone(),
            ready: quorum && member.is_some_and(|member| member.lag.unwrap_or(0) == 0),
            leader_id: if quorum && member.is_some() { self.leader } else { 0 },
            term: 1,
            members: if disk.node_id == 0 {
                Vec::new()
            } else {
                let lag = |lag: Option<u64>| if leads { Some(lag.unwrap_or(0)) } else { None };
                self.members.iter().map(|member| Member { lag: lag(member.lag), ..member.clone() }).collect()
            },
            version: "1".to_owned(),
            log_bytes: 0,
            held_tenants: Vec::new(),
            storage_error: None,
            is_checking_storage: false,
            failing_jobs: Vec::new(),
            damaged_objects: 0,
            backlog: Vec::new(),
        });
        Pod {
            uid: pod.uid.clone(),
            template: pod.template.clone(),
            ready: report.as_ref().is_some_and(|it| it.ready),
            terminating: false,
            created: Some(pod.created),
            report,
        }
    }

    /// Advances time: pods start, learners catch up, and a leader is elected.
    fn tick(&mut self) {
        self.now += RECONCILE_INTERVAL;
        if let Some(set) = self.set.clone() {
            for ordinal in 0..set.replicas {
                let capacity = if set.claim_bytes <= self.max_volume_bytes { set.claim_bytes } else { 0 };
                self.disks.entry(ordinal).or_insert_with(|| Disk {
                    bytes: set.claim_bytes,
                    capacity,
                    recovery: set.recovery.clone(),
                    ..Disk::default()
                });
                if !self.pods.contains_key(&ordinal) && self.rejected_template != Some(set.template.as_str()) {
                    let uid = self.next_uid.to_string();
                    self.next_uid += 1;
                    let template = set.template.clone();
                    let pod = SimulatedPod { uid, template, starting: 2, unresponsive: false, created: self.now };
                    self.pods.insert(ordinal, pod);
                }
            }
            self.pods.retain(|ordinal, _| *ordinal < set.replicas);
            if self.resource.spec.volume.policy.when_scaled == RetainPolicy::Delete {
                self.disks.retain(|ordinal, _| *ordinal < set.replicas);
            }
        }
        for (ordinal, pod) in &mut self.pods {
            // A pod without its volume is not scheduled.
            let has_volume = self.disks.get(ordinal).is_some_and(|disk| disk.capacity > 0);
            pod.starting = pod.starting.saturating_sub(has_volume.into());
        }
        for member in &mut self.members {
            member.lag = member.lag.map(|lag| lag.saturating_sub(1500));
        }
        let leads = self
            .disks
            .iter()
            .any(|(ordinal, disk)| disk.node_id == self.leader && self.leader != 0 && self.up(*ordinal));
        if !leads && self.quorum() {
            let candidate = self.members.iter().filter(|member| member.voter).find(|member| {
                self.disks.iter().any(|(ordinal, disk)| disk.node_id == member.node_id && self.up(*ordinal))
            });
            self.leader = candidate.map_or(0, |member| member.node_id);
        }
    }

    fn execute_plan(&mut self, plan: &Plan) {
        let mut observed = self.observe();
        self.no_quorum_since =
            (observed.is_bootstrapped() && !observed.shows_quorum()).then(|| self.no_quorum_since.unwrap_or(self.now));
        match &plan.set {
            SetPlan::Leave => {}
            SetPlan::Orphan => {
                self.history.push("orphan".to_owned());
                self.set = None;
            }
            SetPlan::Scale { replicas } => {
                self.history.push(format!("set {replicas}"));
                self.set.as_mut().unwrap().replicas = *replicas;
            }
            SetPlan::Apply { replicas, recovery } => {
                let before = self.set.as_ref().map(|set| set.replicas);
                if before != Some(*replicas) {
                    self.history.push(format!("set {replicas}"));
                }
                self.set = Some(Set {
                    access: Access::Open,
                    replicas: *replicas,
                    template: self.template.clone(),
                    requested: self.requested.clone(),
                    generation: self.resource.metadata.generation,
                    restarted: self.status().restarted.clone().unwrap_or_default(),
                    restarted_at: self.status().restarted_at.clone(),
                    claim_bytes: self.set.as_ref().map_or(self.wanted_bytes(), |set| set.claim_bytes),
                    recovery: self.set.as_ref().map_or(recovery.clone(), |set| set.recovery.clone()),
                    terminating: false,
                });
            }
        }
        for ordinal in &plan.resize {
            let (wanted, largest) = (self.wanted_bytes(), self.max_volume_bytes);
            let disk = self.disks.get_mut(ordinal).unwrap();
            if disk.capacity == 0 {
                self.history.push(format!("recreate {ordinal}"));
                self.disks.remove(ordinal);
                self.pods.remove(ordinal);
                continue;
            }
            let requested = volumes::size_to_request(wanted, disk.bytes, disk.capacity);
            assert!(requested >= disk.bytes || requested > disk.capacity, "Kubernetes would reject this request");
            (disk.bytes, disk.capacity) = (requested, if requested <= largest { requested } else { disk.capacity });
            self.history.push(format!("grow {ordinal}"));
        }
        self.step(&plan.step);
        observed.resource.status = self.resource.status.clone();
        self.resource.status = Some(status::status(&observed, plan, None, None));
    }

    fn wanted_bytes(&self) -> u128 {
        crd::bytes_of(&self.resource.spec.volume.size).unwrap()
    }

    fn step(&mut self, step: &Step) {
        let before = self.quorum();
        match step {
            Step::Nothing | Step::Wait { .. } | Step::Stuck { .. } => return,
            Step::ChooseClusterId { cluster_id } => {
                self.status().cluster_id = Some(cluster_id.clone());
                self.status().founded = false;
                self.history.push("choose".to_owned());
            }
            Step::FindBackup { ordinals, from, lost_cluster_id, cluster_id } => {
                assert!(ordinals.iter().all(|ordinal| self.up(*ordinal)), "only responding pods can list backups");
                if !from.starts_with(BACKUPS) {
                    self.history.push(format!("no backup at {from}"));
                    return;
                }
                let (from, lost_cluster_id) = (from.clone(), lost_cluster_id.clone());
                let recovery = RecoveryStatus { from, lost_cluster_id, backup: format!("{BACKUPS}/1.backup") };
                self.status().cluster_id = Some(cluster_id.clone());
                (self.status().founded, self.status().recovery) = (false, Some(recovery));
                self.history.push("start recovery".to_owned());
            }
            Step::CancelRecovery { lost_cluster_id, .. } => {
                self.status().cluster_id = Some(lost_cluster_id.clone());
                (self.status().founded, self.status().recovery) = (true, None);
                self.history.push("cancel recovery".to_owned());
            }
            Step::RecordCluster { cluster_id, adopted } => {
                self.status().cluster_id = Some(cluster_id.clone());
                (self.status().founded, self.status().adopted) = (true, *adopted);
                if let Some(recovery) = self.status().recovery.take() {
                    self.status().recovered_from = Some(recovery.from);
                }
                self.history.push("record".to_owned());
            }
            Step::Bootstrap { ordinal, cluster_id, .. } | Step::Restore { ordinal, cluster_id, .. } => {
                let value = if matches!(step, Step::Bootstrap { .. }) { "bootstrap" } else { "restore" };
                self.history.push(format!("{value} {ordinal}"));
                self.bootstraps += 1;
                let id = self.assign_node_id(*ordinal, cluster_id.clone());
                self.members = vec![self.member(*ordinal, id, true)];
                self.leader = id;
            }
            Step::DeleteSet { .. } => {
                self.history.push("delete set".to_owned());
                (self.set, self.pods) = (None, BTreeMap::new());
            }
            Step::DeleteClaim { ordinal, .. } => {
                self.history.push(format!("delete claim {ordinal}"));
                self.disks.remove(ordinal);
            }
            Step::Join { ordinal, cluster_id } => {
                self.history.push(format!("join {ordinal}"));
                self.assign_node_id(*ordinal, cluster_id.clone());
            }
            Step::AddLearner { ordinal, node_id, .. } => {
                self.history.push(format!("learner {ordinal}"));
                assert!(self.members.iter().all(|member| member.voter), "two learners at once");
                let mut member = self.member(*ordinal, *node_id, false);
                member.lag = Some(5000);
                self.members.push(member);
            }
            Step::Promote { node_id, ordinal } => {
                self.history.push(format!("promote {ordinal}"));
                let member = self.members.iter_mut().find(|member| member.node_id == *node_id).unwrap();
                assert!(member.lag.unwrap_or(0) <= 1000, "a lagging learner was promoted");
                (member.voter, member.lag) = (true, Some(0));
            }
            Step::RemoveMember { node_id, name, .. } => {
                self.history.push(format!("remove {name}"));
                assert_ne!(*node_id, self.leader, "the leader must not be removed");
                self.members.retain(|member| member.node_id != *node_id);
            }
            Step::TransferLeader { to, name } => {
                self.history.push(format!("transfer {name}"));
                self.leader = *to;
            }
            Step::DeletePod { ordinal, uid } => {
                self.history.push(format!("replace {ordinal}"));
                assert_eq!(&self.pods[ordinal].uid, uid);
                self.pods.remove(ordinal);
            }
        }
        assert!(!before || self.voters() <= 1 || self.quorum(), "no majority after {:?}", self.history);
    }

    fn assign_node_id(&mut self, ordinal: i32, cluster_id: String) -> u64 {
        let disk = self.disks.get_mut(&ordinal).unwrap();
        assert_eq!(disk.node_id, 0, "a node ID must never be replaced");
        (disk.node_id, disk.cluster_id) = (self.next_id, cluster_id);
        self.next_id += 1;
        disk.node_id
    }

    fn member(&self, ordinal: i32, node_id: u64, voter: bool) -> Member {
        Member { node_id, address: member_address("n", "x", ordinal), voter, lag: Some(0) }
    }

    /// Runs one reconcile.
    fn reconcile(&mut self) -> Plan {
        let planned = plan(&self.observe());
        self.execute_plan(&planned);
        self.tick();
        planned
    }

    /// Reconciles until `what` appears in the history.
    fn run_until(&mut self, what: &str) {
        for _ in 0..100 {
            self.reconcile();
            if self.history.iter().any(|done| done == what) {
                return;
            }
        }
        panic!("no {what:?} in {:?}", self.history);
    }

    /// Reconciles until nothing changes, and returns the last plan.
    fn run(&mut self) -> Plan {
        let mut quiet = 0;
        for _ in 0..300 {
            let before = self.history.len();
            let planned = self.reconcile();
            quiet = if self.history.len() == before { quiet + 1 } else { 0 };
            if quiet > 8 {
                return planned;
            }
        }
        panic!("the simulation does not converge: {:?}", self.history);
    }

    fn lose_volume(&mut self, ordinal: i32) {
        let Disk { bytes, capacity, .. } = self.disks[&ordinal];
        let recovery = self.disks[&ordinal].recovery.clone();
        self.disks.insert(ordinal, Disk { bytes, capacity, recovery, ..Disk::default() });
        self.pods.remove(&ordinal);
        if self.members.iter().all(|member| member.node_id != self.leader || !self.is_up(member.node_id)) {
            self.leader = 0;
        }
    }

    fn is_up(&self, node_id: u64) -> bool {
        self.disks.iter().any(|(ordinal, disk)| disk.node_id == node_id && self.up(*ordinal))
    }

    fn voter_ordinals(&self) -> BTreeSet<i32> {
        let ordinal = |member: &Member| {
            self.disks.iter().find(|(_, disk)| disk.node_id == member.node_id).map(|(ordinal, _)| *ordinal)
        };
        self.members.iter().filter(|member| member.voter).filter_map(ordinal).collect()
    }
}
