//! Fail points for crash tests: places between two writes where the operator can be made to exit.
//!
//! `DRAGNET_FAIL_POINTS=after-join,after-promote` enables the named points, and the value `all` enables every point.
//! The process exits immediately, as if killed. Each fail point comes after a durable change, which the restarted
//! operator does not repeat. The operator therefore makes progress even if all fail points are enabled.

use std::sync::OnceLock;

/// Exit code of a process that reached a fail point.
pub const EXIT_CODE: u8 = 70;

macro_rules! points {
    ($($constant:ident = $name:literal: $meaning:literal),+ $(,)?) => {
        $(pub const $constant: &str = $name;)+

        /// The name of each fail point, and a description of the cluster's state at that point.
        pub const ALL: &[(&str, &str)] = &[$(($name, $meaning)),+];
    };
}

points! {
    AFTER_CLUSTER_ID = "after-cluster-id": "status has the cluster ID; the cluster is not bootstrapped yet",
    AFTER_BOOTSTRAP = "after-found": "the first member bootstrapped the cluster; status does not show it yet",
    AFTER_RESTORE = "after-restore": "the first member restored a backup; status does not show it yet",
    AFTER_JOIN = "after-join": "a pod received a node ID; it is not a member yet",
    AFTER_LEARNER = "after-learner": "a pod became a learner; it does not vote yet",
    AFTER_PROMOTE = "after-promote": "a learner became a voter",
    AFTER_TRANSFER = "after-transfer": "leadership was transferred; the former leader's pod still runs",
    AFTER_POD_DELETE = "after-pod-delete": "a pod was deleted to be replaced; it is not back yet",
    AFTER_SCALE_OUT = "after-scale-out": "the StatefulSet has more replicas; the new pods have not joined yet",
    AFTER_REMOVE_MEMBER = "after-remove-member": "a member was removed; its pod still runs",
    AFTER_SCALE_IN = "after-scale-in": "the StatefulSet has fewer replicas; volumes are still there",
    AFTER_REPLACED_REMOVED = "after-replaced-removed": "the member of a lost volume was removed; its replacement has not joined",
    AFTER_CLAIM_RESIZE = "after-claim-resize": "one PVC was expanded; the others were not",
    AFTER_SET_ORPHANED = "after-set-orphaned": "the StatefulSet was deleted without its pods, to be recreated with larger volumes",
    AFTER_SET_DELETED = "after-set-deleted": "a lost cluster's StatefulSet was deleted on request; its volumes still exist",
    AFTER_CLAIM_DELETED = "after-claim-deleted": "one volume of a lost cluster was deleted on request; the others were not",
    AFTER_BACKUP = "after-backup": "a backup was written; status does not show it yet",
}

static ENABLED: OnceLock<Vec<&'static str>> = OnceLock::new();

/// Parses comma-separated fail point names, or `all`. The error is the first unknown name.
pub fn parse(names: &str) -> Result<Vec<&'static str>, String> {
    let known = || ALL.iter().map(|(known, _)| *known);
    if names == "all" {
        return Ok(known().collect());
    }
    let one = |name: &str| known().find(|known| *known == name).ok_or_else(|| name.to_owned());
    names.split(',').map(|name| one(name.trim())).collect()
}

/// Enables `points` for the rest of the process.
pub fn enable(points: Vec<&'static str>) {
    let _ = ENABLED.set(points);
}

/// Logs `point` and exits the process, if the point is enabled.
pub fn hit(point: &'static str) {
    if ENABLED.get().is_some_and(|enabled| enabled.contains(&point)) {
        tracing::error!(point, "fail point reached");
        telemetry::exit::now(EXIT_CODE);
    }
}

#[cfg(test)]
mod tests {
    use std::{
        collections::BTreeSet,
        env,
        io::Read as _,
        process::{Command, Stdio},
    };

    use super::*;

    #[test]
    fn fail_point_names_are_unique_and_parsable() {
        let names: BTreeSet<&str> = ALL.iter().map(|(name, _)| *name).collect();
        assert_eq!(names.len(), ALL.len());
        assert_eq!(parse("after-join, after-found"), Ok(vec![AFTER_JOIN, AFTER_BOOTSTRAP]));
        assert_eq!(parse("after-join,after-lunch"), Err("after-lunch".to_owned()));
        assert_eq!(parse("all").unwrap().len(), ALL.len());
    }

    /// The test starts itself as a child process, which queues more lines than a pipe holds and then hits a fail point.
    #[test]
    fn fail_point_is_logged_before_the_exit() {
        const IS_CHILD: &str = "DRAGNET_TEST_FAIL_POINT_CHILD";
        if env::var_os(IS_CHILD).is_some() {
            let _telemetry = telemetry::init(&telemetry::Args::default());
            enable(vec![AFTER_JOIN]);
            telemetry::output::write_stderr("an earlier line\n".repeat(6_000).as_bytes());
            hit(AFTER_PROMOTE);
            hit(AFTER_JOIN);
            return;
        }
        let name = "fail_point::tests::fail_point_is_logged_before_the_exit";
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", name]).env(IS_CHILD, "1").stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap();
        #[expect(clippy::unbuffered_bytes, reason = "a slow reader keeps the lines in the child's queue")]
        let log: Vec<u8> = child.stderr.take().unwrap().bytes().map(Result::unwrap).collect();
        assert_eq!(child.wait().unwrap().code(), Some(EXIT_CODE.into()));
        let log = String::from_utf8(log).unwrap();
        let last_line = log.lines().last().unwrap_or_default();
        assert!(last_line.contains("fail point reached") && last_line.contains(AFTER_JOIN), "{last_line}");
    }
}
