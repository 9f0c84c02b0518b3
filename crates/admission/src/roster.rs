//! Rejects the calls of removed users, and reports the certificates that users present.

use std::{
    collections::HashSet,
    sync::{Arc, Mutex},
    task::{Context, Poll},
    time::Duration,
};

use auth::certificate::CertificateInfo;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval_at};
use tonic::Status;
use types::Lock as _;

use crate::Caller;

/// Interval at which the caller of an open response is checked again.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Length of the periods in which each certificate is reported once.
const REPORT_PERIOD: Duration = Duration::from_secs(60);

/// A server's knowledge of its users. Neither method may block, and neither is called for Dragnet's programs or for
/// [`Caller::Anonymous`].
pub trait Roster: Send + Sync {
    /// Fails if the caller has been removed. Runs before each call, and every second while its response is open.
    ///
    /// For a forwarded call, it also runs for each local account that forwarded the call.
    fn check(&self, caller: &Caller) -> Result<(), Status>;

    /// Reports that a user who passed [`Roster::check`] has connected with `certificate`. Runs once for each minute in
    /// which the certificate is used.
    fn saw(&self, certificate: &CertificateInfo);
}

/// Returns the status with which a removed user's calls fail.
pub fn removed_status(name: &str) -> Status {
    Status::permission_denied(format!(
        "user {name} was removed; an admin can undo that with `dragnet user restore {name}`"
    ))
}

/// Applies a [`Roster`] to the calls of one server.
pub(crate) struct UserChecks {
    roster: Arc<dyn Roster>,
    reported: Mutex<Reported>,
}

impl UserChecks {
    pub(crate) fn new(roster: Arc<dyn Roster>) -> Self {
        Self { roster, reported: Mutex::new(Reported::new(Instant::now())) }
    }

    /// Checks the caller of a new call. Returns the check to repeat during the call, or `None` if it involves no user.
    pub(crate) fn start(&self, caller: &Caller) -> Result<Option<Recheck>, Status> {
        let (users, now) = (caller.users(), Instant::now());
        if users.is_empty() {
            return Ok(None);
        }
        users.iter().try_for_each(|user| self.roster.check(user))?;
        if let Caller::Certified(certificate) = caller
            && certificate.identity.role.is_person()
        {
            let is_new = self.reported.locked().insert(certificate, now);
            if is_new {
                self.roster.saw(certificate);
            }
        }
        let mut ticks = interval_at(now + RECHECK_INTERVAL, RECHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        Ok(Some(Recheck { roster: Arc::clone(&self.roster), users, ticks }))
    }
}

/// The periodic check of the users of one call.
pub(crate) struct Recheck {
    roster: Arc<dyn Roster>,
    users: Vec<Caller>,
    ticks: Interval,
}

impl Recheck {
    /// Resolves to the roster's error once it rejects one of the users.
    pub(crate) fn poll_denial(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        while self.ticks.poll_tick(context).is_ready() {
            if let Err(status) = self.users.iter().try_for_each(|user| self.roster.check(user)) {
                return Poll::Ready(status);
            }
        }
        Poll::Pending
    }
}

/// The certificates that were reported in the current period.
struct Reported {
    since: Instant,
    certificates: HashSet<Arc<CertificateInfo>>,
}

impl Reported {
    fn new(since: Instant) -> Self {
        Self { since, certificates: HashSet::new() }
    }

    /// Adds a certificate, and returns whether it is new in this period.
    fn insert(&mut self, certificate: &Arc<CertificateInfo>, now: Instant) -> bool {
        if now.duration_since(self.since) >= REPORT_PERIOD {
            *self = Self::new(now);
        }
        self.certificates.insert(Arc::clone(certificate))
    }
}

#[cfg(test)]
mod tests {
    use std::{future::poll_fn, io, pin::Pin};

    use axum::{body::Body, extract::Request, response::Response};
    use hyper::body::{Body as _, Bytes, Frame};
    use jiff::Timestamp;
    use protocol::CALLER_METADATA;
    use service::ConnectionLimiter;
    use tokio::time::timeout;
    use tonic::{Code, codegen::Service as _, service::Routes};

    use super::*;
    use crate::{RequestContext, authorize_with};

    const ADA: &str = "spiffe://d/ns/red/analyst/ada";

    #[derive(Default)]
    struct FakeRoster {
        removed: Mutex<Vec<&'static str>>,
        seen: Mutex<Vec<String>>,
    }

    impl Roster for FakeRoster {
        fn check(&self, caller: &Caller) -> Result<(), Status> {
            let name = caller.user_name();
            let is_removed = self.removed.lock().unwrap().iter().any(|removed| *removed == name);
            if is_removed { Err(removed_status(&name)) } else { Ok(()) }
        }

        fn saw(&self, certificate: &CertificateInfo) {
            self.seen.lock().unwrap().push(certificate.identity.to_string());
        }
    }

    fn certificate(identity: &str, issued_at: Timestamp) -> Arc<CertificateInfo> {
        Arc::new(CertificateInfo { identity: identity.parse().unwrap(), issued_at, expires_at: Timestamp::MAX })
    }

    fn certified(identity: &str) -> Caller {
        Caller::Certified(certificate(identity, Timestamp::UNIX_EPOCH))
    }

    /// Returns a server whose responses never end, and its roster.
    fn server(removed: &[&'static str]) -> (axum::Router, Arc<FakeRoster>) {
        let roster = Arc::new(FakeRoster { removed: Mutex::new(removed.to_vec()), seen: Mutex::default() });
        let endless = || async { Body::from_stream(futures::stream::pending::<io::Result<Bytes>>()) };
        let routes = Routes::from(axum::Router::<()>::new().fallback(endless));
        (authorize_with(routes, roster.clone(), crate::Handling::Answer).into_axum_router(), roster)
    }

    async fn call(server: &mut axum::Router, caller: Caller, on_behalf_of: Option<&str>) -> Response {
        let context = RequestContext { caller, permit: ConnectionLimiter::new(1).admit(), allows_anonymous: true };
        let mut request = Request::builder().uri("/dragnet.v1.Cluster/Status").extension(context);
        if let Some(user) = on_behalf_of {
            request = request.header(CALLER_METADATA, user);
        }
        server.call(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    async fn next_frame(body: &mut Body) -> Option<Frame<Bytes>> {
        let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
        timeout(Duration::from_secs(60), frame).await.unwrap().map(Result::unwrap)
    }

    #[tokio::test]
    async fn removed_users_are_rejected_but_programs_are_not() {
        let (mut server, roster) = server(&["ada", "anyone"]);
        let account = |name: &str| Caller::LocalUser(name.into());
        for (caller, on_behalf_of, is_rejected) in [
            (certified(ADA), None, true),
            (account("ada"), None, true),
            (certified("spiffe://d/router/web"), Some(ADA), true),
            (account("ada"), Some("account bob"), true),
            (account("root"), Some("account bob via account ada"), true),
            (account("root"), Some("account bob via account root"), false),
            (certified("spiffe://d/router/ada"), Some("spiffe://d/admin/bob"), false),
            (certified("spiffe://d/worker/ada"), None, false),
            (certified("spiffe://d/ns/red/rules/0123456789abcdef"), None, false),
            (Caller::Anonymous, None, false),
        ] {
            let response = call(&mut server, caller.clone(), on_behalf_of).await;
            let message = Status::from_header_map(response.headers()).map(|status| status.message().to_owned());
            let expected = "user ada was removed; an admin can undo that with `dragnet user restore ada`";
            assert_eq!(message.as_deref(), is_rejected.then_some(expected), "{caller} for {on_behalf_of:?}");
        }
        assert!(roster.seen.lock().unwrap().is_empty());
    }

    #[tokio::test]
    async fn removal_ends_an_open_stream() {
        let (mut server, roster) = server(&[]);
        drop(call(&mut server, certified(ADA), None).await);
        let mut body = call(&mut server, certified(ADA), None).await.into_body();
        assert_eq!(*roster.seen.lock().unwrap(), [ADA]);

        roster.removed.lock().unwrap().push("ada");
        let trailers = next_frame(&mut body).await.unwrap().into_trailers().unwrap();
        let (status, expected) = (Status::from_header_map(&trailers).unwrap(), removed_status("ada"));
        assert_eq!((status.code(), status.message()), (Code::PermissionDenied, expected.message()));
        assert!(next_frame(&mut body).await.is_none());
    }

    #[test]
    fn each_certificate_is_reported_once_in_a_period() {
        let start = Instant::now();
        let mut reported = Reported::new(start);
        let (old, renewed) = (certificate(ADA, Timestamp::MIN), certificate(ADA, Timestamp::UNIX_EPOCH));
        let uses = [(&old, 0), (&old, 59), (&renewed, 59), (&old, 60), (&old, 61)];
        let is_new = uses.map(|(used, seconds)| reported.insert(used, start + Duration::from_secs(seconds)));
        assert_eq!(is_new, [true, false, true, true, false]);
    }
}
