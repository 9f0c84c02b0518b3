//! Fixture that plays the owner of a server, as the operator does.

use std::{fs, path::PathBuf};

use dataset::VersionId;
use kv_admin::{DESIRED_FILE_ENV, Desired, ErrorCode, ErrorResponse, SERVER_NAME_ENV, Selection, State, Status};
use serde_json::{Value, json};
use testkit::http;

use super::fixture::{Fixture, Server};

pub(super) const DESIRED_PATH: &str = "/datasets/facts/desired";

/// Returns a desired state that selects `serve` and nothing else.
pub(super) fn serve(owner: &str, generation: u64, serve: VersionId) -> Desired {
    Desired { owner: owner.to_owned(), generation, selection: Selection { serve: Some(serve), ..Selection::default() } }
}

/// Returns the HTTP status and the code of an error response.
pub(super) fn rejection(response: Option<(u16, String)>) -> (u16, ErrorCode) {
    let (status, body) = response.expect("the server responds");
    (status, serde_json::from_str::<ErrorResponse>(&body).expect(&body).code)
}

impl Fixture {
    pub(super) fn desired_file(&self) -> PathBuf {
        self.dir.path().join("desired.json")
    }

    pub(super) fn write_desired(&self, assignment: &impl serde::Serialize) {
        self.write_desired_text(&json!({ "facts": assignment }).to_string());
    }

    /// Replaces the file atomically, as the kubelet does.
    pub(super) fn write_desired_text(&self, text: &str) {
        let staged = self.desired_file().with_extension("staged");
        fs::write(&staged, text).unwrap();
        fs::rename(staged, self.desired_file()).unwrap();
    }

    /// Starts a server with the flags and environment variables that the operator passes.
    pub(super) fn owned_server(&self, name: &str, extra: &[&str]) -> Server {
        let file = self.desired_file();
        let environment = [(DESIRED_FILE_ENV, file.to_str().unwrap()), (SERVER_NAME_ENV, name)];
        Server::start(&self.url, &self.data_dir(), &[&["--switch=when-told"], extra].concat(), &environment)
    }

    /// Makes object storage unavailable, like a missing mount.
    pub(super) fn remove_storage(&self) {
        fs::remove_dir_all(self.storage()).unwrap();
    }
}

impl Server {
    pub(super) fn try_push(&self, desired: &Desired) -> Option<(u16, String)> {
        http::request(&self.admin, "PUT", DESIRED_PATH, &json!(desired).to_string())
    }

    pub(super) fn push(&self, desired: &Desired) -> Status {
        let (status, body) = self.try_push(desired).expect("the server responds");
        assert_eq!(status, 200, "{body}");
        serde_json::from_str(&body).unwrap()
    }

    pub(super) fn wait_for(&mut self, what: &str, wanted: impl Fn(&Status) -> bool) -> Status {
        let parse = |status: &Value| serde_json::from_value::<Status>(status.clone()).unwrap();
        parse(&self.wait_for_status(what, |status| wanted(&parse(status))))
    }

    /// Waits until the server has read the announcement and has decided to serve nothing.
    pub(super) fn wait_until_awaiting_owner(&mut self) -> Status {
        let status = self.wait_for("the server awaits its owner", |status| {
            status.report.state == State::AwaitingOwner && status.report.announcement_read_at_ms.is_some()
        });
        assert!(self.redis(&["GET", "key-1"]).unwrap_err().starts_with("-LOADING"));
        assert_eq!(rejection(http::get(&self.admin, "/readyz")), (503, ErrorCode::NotReady));
        status
    }
}
