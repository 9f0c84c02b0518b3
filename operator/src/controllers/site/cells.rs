//! Checks that each Orchestrator listed in a Site is suitable as a cell.

use crd::{Access, Orchestrator, Site, reason};
use kube::ResourceExt as _;

use crate::runtime::{Context, health::Upstream, orchestrators::Unresolved};

/// Problems with a Site's cells. Holds only the first problem of each kind.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Problems {
    /// A configuration error that could damage data. If set, the spec must not be applied.
    pub(super) conflict: Option<Unresolved>,
    /// A cell that is missing or insecure. The other cells work regardless.
    pub(super) unsuitable: Option<Unresolved>,
}

pub(super) fn check(ctx: &Context, site: &Site) -> Problems {
    let namespace = site.namespace().unwrap_or_default();
    let (orchestrators, sites) = (ctx.orchestrators.in_namespace(&namespace), ctx.sites.in_namespace(&namespace));
    let orchestrators: Vec<_> = orchestrators.iter().filter_map(|it| it.0.as_ref().ok()).collect();
    let sites: Vec<_> = sites.iter().filter_map(|it| it.0.as_ref().ok()).collect();
    problems(site, &orchestrators, &sites)
}

/// Returns the names of the cells whose Orchestrators are not ready, although nothing is wrong with them.
pub(super) fn starting(ctx: &Context, site: &Site) -> Vec<String> {
    let namespace = site.namespace().unwrap_or_default();
    let is_starting = |name: &String| {
        let entry = ctx.orchestrators.get(&namespace, name);
        let state = entry.and_then(|entry| entry.0.as_ref().ok().map(Upstream::of_orchestrator));
        matches!(state, Some(Upstream::Starting(_)))
    };
    site.spec.cells.iter().map(|cell| cell.name.clone()).filter(is_starting).collect()
}

/// Returns the problems of `site`, given the Orchestrators and Sites of its namespace.
pub(super) fn problems(site: &Site, orchestrators: &[&Orchestrator], sites: &[&Site]) -> Problems {
    let (mut conflict, mut unsuitable) = (None, None);
    for name in site.spec.cells.iter().map(|cell| &cell.name) {
        let orchestrator = orchestrators.iter().copied().find(|it| it.name_any() == *name);
        conflict = conflict.or_else(|| other_owner(site, name, sites)).or_else(|| shared_storage(site, orchestrator?));
        unsuitable = unsuitable.or_else(|| orchestrator.map_or_else(|| Some(missing(site, name)), weak_access));
    }
    Problems { conflict, unsuitable }
}

fn missing(site: &Site, cell: &str) -> Unresolved {
    let namespace = site.namespace().unwrap_or_default();
    Unresolved {
        reason: reason::REFERENCE_NOT_FOUND,
        message: format!("spec.cells: there is no Orchestrator {cell} in namespace {namespace}; create it"),
    }
}

/// Reports a cell that accepts clients without a certificate. Such clients could bypass the router and read every
/// tenant's data.
fn weak_access(cell: &Orchestrator) -> Option<Unresolved> {
    let recorded = cell.status.as_ref().and_then(|status| Some(status.access.as_ref()?.wanted));
    let access = cell.spec.access.or(recorded).filter(|access| *access != Access::Strict)?;
    let name = cell.name_any();
    Some(unsuitable(format!(
        "Orchestrator {name} is in {access} mode, so any client can reach all its tenants; set its spec.access \
         to strict"
    )))
}

fn shared_storage(site: &Site, cell: &Orchestrator) -> Option<Unresolved> {
    site.spec.storage.below("").starts_with(&cell.spec.storage.below("")).then(|| {
        unsuitable(format!(
            "spec.storage.url is within the storage of Orchestrator {}; use a separate prefix",
            cell.name_any()
        ))
    })
}

/// Reports a cell that already belongs to another Site. Two Sites that share cells would place tenants independently,
/// and could create the same tenant twice.
fn other_owner(site: &Site, cell: &str, sites: &[&Site]) -> Option<Unresolved> {
    // A Site that already uses the cell keeps it. Otherwise the older Site gets it.
    let claim = |site: &Site| {
        let in_use = site.status.iter().flat_map(|status| &status.cells).any(|it| it.name == cell && it.kind.is_some());
        (!in_use, site.creation_timestamp(), site.name_any())
    };
    let others = sites.iter().filter(|other| other.name_any() != site.name_any());
    let mut rivals = others.filter(|other| other.spec.cells.iter().any(|it| it.name == cell));
    let owner = rivals.find(|other| claim(other) < claim(site))?.name_any();
    Some(unsuitable(format!("spec.cells: Orchestrator {cell} is a cell of Site {owner}; remove it from this list")))
}

fn unsuitable(message: String) -> Unresolved {
    Unresolved { reason: reason::CELL_UNSUITABLE, message }
}
