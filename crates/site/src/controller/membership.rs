//! Decides which clusters may join the site as cells. Also recovers the site's ID from the cells that have already
//! joined.

use std::collections::{BTreeMap, BTreeSet};

use types::{Name, Tenant};

use crate::{Placement, survey::Survey};

/// Returns the ID of the site that the cells have joined, or `None` if the site is new.
///
/// Fails unless every cell responds, because the tenant placement is rebuilt from the responses. The tenants of an
/// unreachable cell would be left out, and could then be created again in another cell.
pub(super) fn existing_site_id(survey: &Survey) -> Result<Option<String>, String> {
    if let Some((cell, error)) = survey.failures.first_key_value() {
        return Err(format!("the placement cannot be created or rebuilt until cell {cell} responds: {error}"));
    }
    let mut members = survey.members();
    let Some((first, report)) = members.next() else { return Ok(None) };
    match members.find(|(_, other)| other.site_id != report.site_id) {
        Some((other, _)) => Err(format!("cells {first} and {other} belong to different sites; correct the site file")),
        None => Ok(Some(report.site_id.clone())),
    }
}

/// Returns the clusters that may join the site now. For each rejected cluster, adds the reason to `problems`.
pub(super) fn admissible(placement: &Placement, survey: &Survey, problems: &mut BTreeSet<String>) -> Vec<Name> {
    let unreachable = placement.cells.iter().filter(|(cell, _)| survey.failures.contains_key(*cell));
    let mut storages: BTreeMap<&str, &Name> = unreachable.map(|(cell, it)| (it.storage.as_str(), cell)).collect();
    let mut tenants: BTreeMap<&Tenant, &Name> = BTreeMap::new();
    for (cell, report) in survey.members() {
        problems.extend(storages.insert(&report.storage, cell).map(|other| shared_storage(cell, other)));
        tenants.extend(report.tenancies.keys().map(|tenant| (tenant, cell)));
    }
    tenants.extend(placement.tenants.iter().map(|(tenant, placed)| (tenant, &placed.cell)));

    let mut admitted = Vec::new();
    for (cell, report) in survey.cells.iter().filter(|(_, report)| report.site_id.is_empty()) {
        let elsewhere = |tenant| Some((tenant, *tenants.get(tenant).filter(|other| **other != cell)?));
        if let Some(other) = storages.get(report.storage.as_str()) {
            problems.insert(format!("cell {cell} cannot join: {}", shared_storage(cell, other)));
        } else if let Some((tenant, other)) = report.tenancies.keys().find_map(elsewhere) {
            problems.insert(format!(
                "cell {cell} cannot join: its tenant {tenant} also exists in cell {other}; tenant names must be \
                 unique in a site"
            ));
        } else {
            storages.insert(&report.storage, cell);
            tenants.extend(report.tenancies.keys().map(|tenant| (tenant, cell)));
            admitted.push(cell.clone());
        }
    }
    admitted
}

fn shared_storage(cell: &Name, other: &Name) -> String {
    format!("cells {other} and {cell} have the same storage URL; give each its own directory or prefix")
}
