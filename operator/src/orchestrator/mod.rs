//! Orchestrator: the members of a Raft cluster, as a StatefulSet whose pods the operator replaces itself.
//!
//! ```text
//! caches, members ──observe──► Observed ──plan──► Plan ──execute──► objects, one step
//!                                            └──status──► conditions, members, backlog
//! ```

pub(crate) mod access;
mod backups;
mod cluster;
mod execute;
mod objects;
mod observe;
mod observed;
mod plan;
mod quorum;
mod status;
#[cfg(test)]
mod tests;
mod turns;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use crd::{Kind, Orchestrator};
use futures::StreamExt as _;
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::dialer::Dialer;
use tokio_util::sync::CancellationToken;

use crate::{
    fail_point,
    frame::{
        self, Context, Error, Outcome, orchestrators::member_address, placing, pods, status as frame_status, volumes,
    },
    identities::Part,
    people,
};
use plan::{SetPlan, Step};
use turns::Turns;

pub(crate) use cluster::Peer;
pub(crate) use observe::host as member_host;
pub(crate) use status::rough;

/// Members are asked so often when nothing is going on; it costs the API server nothing.
const QUIET: Duration = Duration::from_secs(10);
/// While something is.
const BUSY: Duration = Duration::from_secs(2);
/// After a step: there is likely another.
const NEXT: Duration = Duration::from_millis(500);

/// A backlog is asked for no more often.
const BACKLOG_AGE: jiff::SignedDuration = jiff::SignedDuration::from_secs(10);

/// A backlog by class, and when the leader said so.
type Asked = (Timestamp, Vec<(String, u64)>);

/// What outlasts one look.
#[derive(Default)]
struct Memory {
    turns: Turns,
    /// The backlog of each, and when it was asked for: it costs the leader something to say.
    backlogs: Mutex<BTreeMap<(String, String), Asked>>,
    backups: backups::Desk,
    /// Since when no look showed a sign of a cluster that works, of each that is founded.
    lifeless: Mutex<BTreeMap<(String, String), Timestamp>>,
    missing: Mutex<BTreeMap<(String, String), pods::Missing>>,
}

impl Memory {
    fn forget(&self, key: &frame::Key) {
        self.backlogs.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
        self.backups.forget(key);
        self.lifeless.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
        self.missing.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }
}

/// Runs the controller until `stop`.
pub(crate) async fn run(ctx: Arc<Context>, stop: CancellationToken) {
    let memory = Arc::new(Memory::default());
    let forget = {
        let memory = Arc::clone(&memory);
        Arc::new(move |gone: &frame::Key| memory.forget(gone))
    };
    let reconcile = move |orchestrator: Arc<Orchestrator>, ctx: Arc<Context>| {
        let memory = Arc::clone(&memory);
        // On the heap: it is longer than what others are kept in.
        async move { Box::pin(reconcile(&orchestrator, &ctx, &memory)).await }
    };
    frame::run(ctx, Kind::Orchestrator, stop, futures::stream::pending().boxed(), reconcile, forget).await;
}

async fn reconcile(orchestrator: &Orchestrator, ctx: &Context, memory: &Memory) -> Result<Outcome, Error> {
    if orchestrator.metadata.deletion_timestamp.is_some() {
        // Owner references take everything along, and the volumes' policy what is left.
        return Ok(Outcome::Later);
    }
    let key = (orchestrator.namespace().unwrap_or_default(), orchestrator.name_any());
    let mut asked = orchestrator.clone();
    if orchestrator.status.is_none() {
        asked.status.get_or_insert_default().architecture = Some(placing::own_architecture());
    }
    let restarted = asked.status.as_ref().and_then(|status| status.restarted.as_ref());
    if let Some(word) = pods::restart(orchestrator, restarted) {
        asked.status.get_or_insert_default().restarted = Some(word);
    }
    let stage = access::stage(ctx, orchestrator);
    asked.status.get_or_insert_default().access = Some(stage.access.clone());
    let (dialer, refused) = match identify(ctx, &asked).await {
        Ok(dialer) => (dialer, None),
        Err(error) => (Dialer::default(), Some(error)),
    };
    let mut observed = observe::observe(ctx, &asked, stage, &dialer, false).await;
    note_missing(memory, &key, &mut observed);
    note_life(memory, &key, &mut observed);
    add_backlog(ctx, memory, &dialer, &key, &mut observed).await;
    memory.turns.keep(|(namespace, name)| ctx.orchestrators.has(namespace, name));
    let mut planned = memory.turns.plan(&key, &mut observed, ctx.settings.upgrades_at_a_time);
    if orchestrator.spec.paused {
        planned = plan::Plan { set: SetPlan::Leave, grow: Vec::new(), step: paused(planned.step), roll: planned.roll };
    }

    let (done, failed) = match refused {
        // Pods would wait for their certificates in vain.
        Some(error) => ((None, false), Some(error)),
        None => carry_out(ctx, &dialer, &observed, &planned).await,
    };
    // Also while it is paused, which may last for weeks: they change no object of Kubernetes.
    let (backup, is_written) = memory.backups.look(ctx, &dialer, &key, &observed);

    let (next, moved) = done;
    let chosen = next.is_some() && matches!(planned.step, Step::Choose { .. } | Step::Seek { .. });
    if let Some(next) = next {
        observed.resource.status = Some(next);
    }
    let status = status::status(&observed, &planned, backup, failed.as_ref());
    frame_status::write(ctx, Kind::Orchestrator, orchestrator, orchestrator.status.as_ref(), &status).await?;
    if chosen {
        fail_point::reach(fail_point::AFTER_CLUSTER_ID);
    }
    // A volume that may not grow is told in the status, and all else goes on at its own pace.
    let is_refused = failed.as_ref().is_some_and(volumes::is_refusal);
    let grows = !planned.grow.is_empty() && !is_refused;
    match failed.filter(|_| !is_refused) {
        Some(error) => Err(error),
        None if moved => Ok(Outcome::After(NEXT)),
        None if is_written => Ok(Outcome::After(BUSY)),
        None if planned.step == Step::Nothing && planned.roll.is_none() && !grows => Ok(Outcome::After(QUIET)),
        None => Ok(Outcome::After(BUSY)),
    }
}

/// Has the certificates ready that pods are to have, and returns how their members are reached.
async fn identify(ctx: &Context, orchestrator: &Orchestrator) -> Result<Dialer, Error> {
    let (name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    ctx.identities.give_metrics(&ctx.settings, orchestrator).await?;
    let reached = access::of_members(ctx, orchestrator);
    let wanted = orchestrator.status.as_ref().and_then(|status| status.access.as_ref()).map(|access| access.members);
    if reached.max(wanted.unwrap_or_default()) != crd::Access::Open {
        ctx.identities.give(orchestrator, &objects::certificates(orchestrator)?).await?;
        if !ctx.settings.signs_people() {
            for (secret, given) in people::secrets(orchestrator)? {
                ctx.identities.give_in(secret, Part::Own, orchestrator, &[given]).await?;
            }
        }
    }
    ctx.identities.dialer(&namespace, &name, reached).await
}

/// Fills in that a pod is not made at all, if there is no other trouble.
fn note_missing(memory: &Memory, key: &(String, String), observed: &mut observed::Observed) {
    let wanted = observed.set.as_ref().filter(|set| !set.going).map_or(0, |set| set.replicas);
    let missing = (0..wanted).find(|ordinal| !observed.pods.contains_key(ordinal));
    let missing = missing.map(|ordinal| objects::pod_name(&observed.resource, ordinal));
    let mut memory = memory.missing.lock().unwrap_or_else(PoisonError::into_inner);
    let trouble = memory.entry(key.clone()).or_default().trouble(missing, observed.now);
    let trouble = trouble.map(|trouble| format!("{trouble}{}", pods::remedy(&trouble, None, &[])));
    observed.trouble = observed.trouble.take().or(trouble);
}

/// Fills in since when nothing lives.
fn note_life(memory: &Memory, key: &(String, String), observed: &mut observed::Observed) {
    let mut lifeless = memory.lifeless.lock().unwrap_or_else(PoisonError::into_inner);
    if observed.lives() || !observed.founded() {
        lifeless.remove(key);
    } else {
        observed.lifeless_since = Some(*lifeless.entry(key.clone()).or_insert(observed.now));
    }
}

/// Fills in the leader's backlog, anew if it is old.
async fn add_backlog(
    ctx: &Context,
    memory: &Memory,
    dialer: &Dialer,
    key: &(String, String),
    observed: &mut observed::Observed,
) {
    let Some((leading, _)) = observed.leader() else { return };
    let known = memory.backlogs.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned();
    let fresh = known.filter(|(at, _)| observed.now.duration_since(*at) < BACKLOG_AGE).map(|(_, backlog)| backlog);
    let backlog = match fresh {
        Some(backlog) => backlog,
        None => {
            let Some(host) = member_host(ctx, &observed.resource, leading) else { return };
            let Ok(mut peer) = Peer::new(&host, dialer) else { return };
            let Ok(answer) = peer.status(&member_address(&key.0, &key.1, leading), false).await else { return };
            let mut backlogs = memory.backlogs.lock().unwrap_or_else(PoisonError::into_inner);
            backlogs.insert(key.clone(), (observed.now, answer.backlog.clone()));
            answer.backlog
        }
    };
    if let Some(answer) = observed.pods.get_mut(&leading).and_then(|pod| pod.answer.as_mut()) {
        answer.backlog = backlog;
    }
}

type Done = (Option<crd::OrchestratorStatus>, bool);

/// Objects first: a step may need the pods that they make.
async fn carry_out(
    ctx: &Context,
    dialer: &Dialer,
    observed: &observed::Observed,
    planned: &plan::Plan,
) -> (Done, Option<Error>) {
    let nothing = (None, false);
    if observed.resource.spec.paused {
        return (nothing, None);
    }
    // Members can be looked after even if a volume cannot be made larger.
    let objects = execute::objects(ctx, observed, planned).await.err();
    if objects.as_ref().is_some_and(|error| has_to_wait(&planned.step, error)) {
        return (nothing, objects);
    }
    match execute::step(ctx, dialer, observed, &planned.step).await {
        Ok(done) => (done, objects),
        Err(error) => (nothing, Some(objects.unwrap_or(error))),
    }
}

/// Whether the step is not for now, `error` having kept objects from being made: they are somebody else's, or a pod would come back as it was.
fn has_to_wait(step: &Step, error: &Error) -> bool {
    let is_useless = matches!(step, Step::DeletePod { .. }) && !volumes::is_refusal(error);
    is_useless || matches!(error, Error::NameTaken { .. })
}

/// What is lost is said even while nothing may be changed.
fn paused(step: Step) -> Step {
    match step {
        step @ (Step::Nothing | Step::Stuck { .. } | Step::Wait { .. }) => step,
        _change => Step::Wait {
            reason: crd::reason::PAUSED_BY_SPEC,
            message: "there is something to do, and spec.paused is true".to_owned(),
        },
    }
}
