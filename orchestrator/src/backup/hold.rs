//! Puts the tenants of a backup on hold if it is restored in another Kubernetes namespace.
//!
//! A namespace's resources and users see only the tenant of that name, the cluster's *home tenant*. The backup's other
//! tenants would run unnoticed there, and repeat the scans and alerts of the cluster that was backed up.

use scheduling::{CellCommand, Command, Stamp, State};
use types::Tenant;

/// Holds the tenants that must be confirmed. `origin` is the home tenant that the backup records, and `home` is that of
/// the new cluster. Holds that the backup already has remain.
pub(super) fn hold_foreign_tenants(state: &mut State, index: u64, origin: Option<&str>, home: &str) {
    let stamp = Stamp { index, at: state.now(), first_slot: 0 };
    let foreign = foreign_tenants(state, origin, home);
    if !foreign.is_empty() {
        // Raising the format opens the records of effects, but only for tenants that are still writable.
        state.apply(stamp, Command::EnableFormat15);
    }
    for tenant in foreign {
        state.apply(stamp, Command::Cell(CellCommand::SetHeld { tenant, is_held: true }));
    }
    for tenant in state.held_tenants() {
        tracing::warn!(%tenant, "the restored tenant is on hold, and sends and scans nothing until it is confirmed");
    }
}

fn foreign_tenants(state: &State, origin: Option<&str>, home: &str) -> Vec<Tenant> {
    let is_home = |tenant: &Tenant| tenant.0.as_str() == home;
    let tenants = state.tenants();
    let has_same_home = match origin {
        Some(origin) => origin == home,
        // Earlier releases record no home tenant, so the tenants themselves are the only evidence.
        None => tenants.iter().any(|tenant| is_home(tenant)),
    };
    // A cell's tenants belong to other namespaces by design, and the site's controller confirms them.
    if home.is_empty() || has_same_home || state.site().is_some() {
        return Vec::new();
    }
    tenants.into_iter().filter(|tenant| !is_home(tenant)).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{commit, state_with};

    fn restore(mut state: State, origin: Option<&str>, home: &str) -> State {
        hold_foreign_tenants(&mut state, 200, origin, home);
        state
    }

    fn held(state: &State) -> String {
        state.held_tenants().map(ToString::to_string).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn only_a_restore_in_another_namespace_holds_tenants() {
        let backup = state_with(&[("red", 1), ("extra", 1)]);
        let cases = [
            (Some("red"), "drill", "extra red"),
            (Some("red"), "extra", "red"),
            (Some(""), "red", "extra"),
            (None, "drill", "extra red"),
            (Some("red"), "red", ""),
            (Some("idle"), "idle", ""),
            (None, "red", ""),
            (Some("red"), "", ""),
            (None, "", ""),
        ];
        for (origin, home, expected) in cases {
            let restored = restore(backup.clone(), origin, home);
            assert_eq!(held(&restored), expected, "from {origin:?} to {home:?}");
            assert_eq!(restored == backup, expected.is_empty(), "without a hold, even the log format must stay");
        }
    }

    #[test]
    fn hold_survives_another_restore() {
        let backup = restore(state_with(&[("red", 1)]), Some("red"), "drill");
        for home in ["drill", "red", "third", ""] {
            assert_eq!(held(&restore(backup.clone(), Some("drill"), home)), "red", "in {home:?}");
        }
    }

    #[test]
    fn cell_holds_no_tenant() {
        let mut backup = state_with(&[("red", 1)]);
        let join = CellCommand::JoinSite { site_id: "site".to_owned(), cell: "east".parse().unwrap() };
        commit(&mut backup, 100, Command::Cell(join));
        assert_eq!(restore(backup.clone(), Some("platform"), "drill"), backup);
    }
}
