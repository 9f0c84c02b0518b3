//! The settings that a cell's leader last reported.

use admission::Caller;

#[derive(Clone, Debug)]
pub(super) struct Profile {
    /// Whether the cluster has joined the site. A cluster that has not joined accepts calls for any tenant, so the
    /// router does not forward users' calls to such a cluster.
    pub(super) has_joined: bool,
    /// The authentication mode, as in a status response.
    pub(super) access: String,
}

impl Profile {
    /// Returns whether the caller's authentication method is strong enough for the cell. If a web server forwarded the
    /// call, the web server's authentication method must also be strong enough.
    pub(super) fn accepts(&self, caller: &Caller) -> bool {
        (caller.identity().is_some() && caller.peer().identity().is_some())
            || match self.access.as_str() {
                "open" | "both" => true,
                "accounts" => matches!(caller.peer(), Caller::LocalUser(_)),
                _ => false,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn caller_without_a_certificate_needs_a_cell_that_allows_it() {
        let modes = ["open", "both", "accounts", "strict"];
        let accepted = |caller| modes.map(|mode| Profile { has_joined: true, access: mode.into() }.accepts(&caller));
        assert_eq!(accepted(Caller::Anonymous), [true, true, false, false]);
        assert_eq!(accepted(Caller::LocalUser("ada".into())), [true, true, true, false]);
    }
}
