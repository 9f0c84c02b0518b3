//! Invariant: a cell holds state only for tenants that it owns, and never changes a frozen or suspended tenant. It
//! starts no job for a draining tenant, or for a corpus outside the allowed prefixes.

use super::Step;
use crate::{Event, Phase};

pub(super) fn check(step: &Step<'_>) {
    let Step { before, after, .. } = *step;
    for (id, lease) in after.leases() {
        let corpus = after.corpus(lease.work.corpus()).expect("the lease's corpus exists");
        let tenant = &corpus.key.tenant;
        assert_eq!(after.check_location(tenant, &corpus.spec.url), Ok(()), "lease {id} is running");
        assert_eq!(after.check_write(tenant), Ok(()), "lease {id} is running");
        let is_new = step.events.contains(&Event::LeaseGranted { lease: id, session: lease.session });
        assert!(!is_new || before.grants_work(tenant), "lease {id} was granted for tenant {tenant}");
    }
    if after.site().is_none() {
        return;
    }
    for tenant in after.tenants() {
        assert!(after.tenancy(tenant).is_some_and(|it| it.phase.is_owner()), "tenant {tenant} has state but no owner");
    }
    for (tenant, was) in before.tenancies() {
        let is = after.tenancy(tenant).expect("a tenancy is never removed");
        assert!(is.epoch >= was.epoch && is.aborted_through >= was.aborted_through, "{was:?} became {is:?}");
        assert_eq!(after.staging(tenant).is_some(), is.phase.is_importing());
        if was.phase.is_owner() && is.phase.is_owner() && (was.phase == Phase::Frozen || was.suspended) {
            assert!(before.export(tenant) == after.export(tenant), "tenant {tenant} changed while frozen or suspended");
        }
    }
}
