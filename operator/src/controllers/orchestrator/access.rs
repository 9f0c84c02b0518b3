//! Plans changes of `spec.access` in stages, so that members and workers stay connected throughout.
//!
//! ```text
//! open ──► both ──► workers get certificates ──► strict         and the reverse
//! ```
//!
//! Members in `open` and `strict` mode cannot connect to each other, while members in `both` mode can connect to both
//! kinds. Workers with a certificate connect only to members that also have a certificate.

use crd::{Access, AccessStatus, Orchestrator};
use k8s_openapi::{
    api::{apps::v1::StatefulSet, core::v1::PodTemplateSpec},
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt as _;

use super::objects;
use crate::{
    controllers::scan_worker,
    pki::user_certs,
    runtime::{
        Context,
        labels::{self, Component},
    },
};

/// Annotation with the authentication mode of a pod or pod template. A missing annotation means `open`.
pub(crate) const ACCESS: &str = "dragnet.dev/access";

/// Observed state that determines the next stage in a change of authentication mode.
#[derive(Clone, Debug, Default)]
struct StageInputs {
    /// Authentication mode that `spec.access` requests.
    requested: Option<Access>,
    /// Target authentication mode in the previous reconcile.
    before: Option<Access>,
    /// Authentication mode of the members' pod template, or `None` if there is no StatefulSet.
    set: Option<Access>,
    /// Authentication mode of each member pod.
    pods: Vec<Access>,
    /// Whether a cluster exists or has existed.
    cluster_exists: bool,
    /// Default authentication mode of a new cluster.
    default: Access,
    paused: bool,
    pools: Vec<Pool>,
}

/// Certificate state of a ScanWorker's pods and pod template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pool {
    pub(crate) name: String,
    /// Whether the template or any pod has a certificate.
    pub(crate) has_certified: bool,
    /// Whether the template or any pod lacks a certificate.
    pub(crate) has_uncertified: bool,
}

/// The current stage in a change of authentication mode.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Stage {
    pub(crate) access: AccessStatus,
    /// Whether workers should have certificates.
    pub(crate) certified_workers: bool,
    /// Name of a ScanWorker that blocks the change of authentication mode. The change continues once the ScanWorker's
    /// pods have been replaced.
    pub(crate) awaited: Option<String>,
    /// Whether all members are in the target authentication mode.
    pub(crate) reached: bool,
}

/// Returns the authentication mode in which the operator connects to the members. This is the mode of the existing pod
/// template, or the initial mode if there is no template yet.
pub(crate) fn member_mode(ctx: &Context, orchestrator: &Orchestrator) -> Access {
    let namespace = orchestrator.namespace().unwrap_or_default();
    let set = ctx.children.stateful_sets.get(&namespace, &objects::set_name(orchestrator));
    set.map_or_else(|| stage(ctx, orchestrator).access.members, |set| set_mode(&set))
}

/// Returns the authentication mode of a pod.
pub(crate) fn pod_mode(meta: &ObjectMeta) -> Access {
    let value = meta.annotations.as_ref().and_then(|all| all.get(ACCESS));
    value.and_then(|value| value.parse().ok()).unwrap_or_default()
}

/// Returns the authentication mode of a pod template.
pub(crate) fn template_mode(template: &PodTemplateSpec) -> Access {
    template.metadata.as_ref().map(pod_mode).unwrap_or_default()
}

pub(super) fn set_mode(set: &StatefulSet) -> Access {
    set.spec.as_ref().map(|spec| template_mode(&spec.template)).unwrap_or_default()
}

/// Computes the current stage in a change of authentication mode. Reads only the operator's caches, so that all
/// controllers get the same result.
pub(crate) fn stage(ctx: &Context, orchestrator: &Orchestrator) -> Stage {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let set = ctx.children.stateful_sets.get(&namespace, &objects::set_name(orchestrator));
    let pods = ctx.children.pods.with_labels(&namespace, &labels::selector(Component::Orchestrator, &name));
    let status = orchestrator.status.as_ref();
    let mut stage = decide(&StageInputs {
        requested: orchestrator.spec.access,
        before: status.and_then(|status| status.access.as_ref()).map(|access| access.wanted),
        set: set.map(|set| set_mode(&set)),
        pods: pods.iter().map(|pod| pod_mode(&pod.metadata)).collect(),
        cluster_exists: status.is_some_and(|status| status.founded || status.cluster_id.is_some()),
        default: ctx.settings.access,
        paused: orchestrator.spec.paused,
        pools: scan_worker::pools(ctx, &namespace, &name),
    });
    stage.access.signer = ctx.settings.signs_user_certs().then(|| user_certs::SIGNER.to_owned());
    stage
}

fn decide(inputs: &StageInputs) -> Stage {
    let StageInputs { requested, before, set, pods, cluster_exists, default, paused, pools } = inputs;
    let now = set.or_else(|| pods.iter().min().copied());
    // An existing cluster without a recorded mode was created before `spec.access` existed, so it is open. Losing the
    // status does not lead to this case, because the StatefulSet also records the mode.
    let initial = now.unwrap_or(if *cluster_exists { Access::Open } else { *default });
    let wanted = requested.or(*before).unwrap_or(initial);

    let all = |predicate: fn(Access) -> bool| pods.iter().copied().all(predicate);
    let all_accept_tls = all(|access| access >= Access::Both);
    let all_accept_plaintext = all(|access| access <= Access::Both);
    let now = now.unwrap_or(wanted);
    let certified_workers = match wanted {
        Access::Open => now == Access::Strict || !all_accept_plaintext,
        Access::Both | Access::Strict => now >= Access::Both && all_accept_tls,
    };
    let awaited =
        pools.iter().find(|pool| if wanted == Access::Open { pool.has_certified } else { pool.has_uncertified });
    let members = match (now, wanted) {
        (now, wanted) if now == wanted || *paused => now,
        (Access::Both, Access::Strict) if all_accept_tls && awaited.is_none() => Access::Strict,
        (Access::Both, Access::Open) if all_accept_plaintext && awaited.is_none() => Access::Open,
        _transitional => Access::Both,
    };
    // Report a pool as awaited only once all members are updated. Until then, the change is waiting for members.
    let members_updated = pods.iter().all(|pod| *pod == members);
    let awaited = awaited.filter(|_| members != wanted && members_updated).map(|pool| pool.name.clone());
    let reached = members == wanted && pods.iter().all(|pod| *pod == wanted);
    Stage { access: AccessStatus { wanted, members, signer: None }, certified_workers, awaited, reached }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A model of members and workers that are updated one pod at a time.
    struct Cluster {
        inputs: StageInputs,
        template: Access,
        certified_workers: Vec<bool>,
    }

    impl Cluster {
        fn new(access: Access) -> Self {
            let certified = access != Access::Open;
            let inputs = StageInputs {
                set: Some(access),
                pods: vec![access; 3],
                cluster_exists: true,
                ..StageInputs::default()
            };
            Self { inputs, template: access, certified_workers: vec![certified; 2] }
        }

        fn reconcile(&mut self) -> Stage {
            let (has_certified, has_uncertified) =
                (self.certified_workers.contains(&true), self.certified_workers.contains(&false));
            self.inputs.pools = vec![Pool { name: "pool".to_owned(), has_certified, has_uncertified }];
            let stage = decide(&self.inputs);
            self.inputs.before = Some(stage.access.wanted);
            stage
        }

        /// Returns whether every member and every worker can connect to every member.
        fn is_connected(&self) -> bool {
            let accepts = |tls: bool, clear: bool, to: Access| match to {
                Access::Open => clear,
                Access::Both => tls || clear,
                Access::Strict => tls,
            };
            let pods = &self.inputs.pods;
            let members = pods
                .iter()
                .all(|from| pods.iter().all(|to| accepts(*from >= Access::Both, *from <= Access::Both, *to)));
            members && self.certified_workers.iter().all(|tls| pods.iter().all(|to| accepts(*tls, !*tls, *to)))
        }

        /// Advances the model by one change, which affects at most one pod. Returns `false` if nothing needs to change.
        fn step(&mut self, stage: &Stage, workers_first: bool) -> bool {
            if self.template != stage.access.members {
                self.template = stage.access.members;
                self.inputs.set = Some(self.template);
                return true;
            }
            let template = self.template;
            let member = self.inputs.pods.iter_mut().find(|pod| **pod != template);
            let worker = self.certified_workers.iter_mut().find(|tls| **tls != stage.certified_workers);
            match (member, worker) {
                (Some(member), worker) if !workers_first || worker.is_none() => *member = template,
                (_, Some(worker)) => *worker = stage.certified_workers,
                (_, None) => return false,
            }
            true
        }
    }

    #[test]
    fn every_mode_change_keeps_peers_connected_and_terminates() {
        let all = [Access::Open, Access::Both, Access::Strict];
        for (from, to, workers_first) in
            all.iter().flat_map(|from| all.iter().flat_map(move |to| [(*from, *to, false), (*from, *to, true)]))
        {
            // Also cover a target that changes midway.
            for change_at in 0..12 {
                let mut cluster = Cluster::new(from);
                cluster.inputs.requested = Some(if change_at == 0 { to } else { Access::Strict });
                let mut steps = 0;
                loop {
                    if steps == change_at {
                        cluster.inputs.requested = Some(to);
                    }
                    let stage = cluster.reconcile();
                    let moved = cluster.step(&stage, workers_first);
                    assert!(
                        cluster.is_connected(),
                        "{from} to {to} after {steps}: {:?} {:?}",
                        cluster.inputs,
                        cluster.certified_workers
                    );
                    steps += 1;
                    if !moved && steps > change_at {
                        break;
                    }
                    assert!(steps < 60, "{from} to {to} does not terminate: {:?}", cluster.inputs);
                }
                assert_eq!(cluster.inputs.pods, [to; 3]);
                assert_eq!(cluster.certified_workers, [to != Access::Open; 2], "{from} to {to}");
            }
        }
    }

    #[test]
    fn new_cluster_uses_the_default_and_legacy_cluster_stays_open() {
        let default = Access::Strict;
        let new = StageInputs { default, ..StageInputs::default() };
        let strict = AccessStatus { wanted: Access::Strict, members: Access::Strict, signer: None };
        assert_eq!(
            decide(&new),
            Stage { access: strict.clone(), certified_workers: true, awaited: None, reached: true }
        );
        let legacy =
            StageInputs { default, set: Some(Access::Open), pods: vec![Access::Open], ..StageInputs::default() };
        assert_eq!(decide(&legacy).access, AccessStatus::default());
        // The StatefulSet is being recreated for larger volumes.
        assert_eq!(
            decide(&StageInputs { default, cluster_exists: true, ..StageInputs::default() }).access,
            AccessStatus::default()
        );
        // The operator crashed before it wrote the status, or a restore lost the status.
        assert_eq!(decide(&StageInputs { set: Some(Access::Strict), ..StageInputs::default() }).access, strict);
        // The default changes later, and the field is removed again.
        let chosen = StageInputs { before: Some(Access::Strict), set: Some(Access::Strict), ..StageInputs::default() };
        assert_eq!(decide(&chosen).access, strict);
    }

    #[test]
    fn strict_waits_for_workers_without_a_certificate_and_names_them() {
        let pools = vec![Pool { name: "slow".to_owned(), has_certified: true, has_uncertified: true }];
        let both = vec![Access::Both; 3];
        let inputs = StageInputs {
            requested: Some(Access::Strict),
            set: Some(Access::Both),
            pods: both,
            pools,
            ..StageInputs::default()
        };
        let stage = decide(&inputs);
        assert_eq!((stage.access.members, stage.awaited.as_deref()), (Access::Both, Some("slow")));
        // Once the cluster is strict, a new pool without certificates does not relax it.
        let strict = StageInputs { set: Some(Access::Strict), pods: vec![Access::Strict; 3], ..inputs };
        assert_eq!(decide(&strict).access.members, Access::Strict);
    }
}
