//! An HTTP server on loopback that records requests, such as alerts, and responds as a test tells it to.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, OnceLock},
    time::SystemTime,
};

use serde_json::Value;

use crate::{
    free_port,
    server::{self, After, Reply, Server},
};

#[derive(Clone, Copy, Default)]
pub enum Behaviour {
    #[default]
    Accept,
    /// Accepts a request, but responds only after [`Receiver::release`].
    Hold,
    /// Responds with this status. The body of an error repeats the path, which may be secret.
    Status(u16),
    /// Like `Status`, with a header.
    Respond(u16, &'static str, &'static str),
    /// Responds with 400 to the requests that contain this text.
    RejectContaining(&'static str),
    /// Never responds to the requests that contain this text.
    HangOn(&'static str),
    /// Accepts this many requests, and never responds to the later ones.
    HangAfter(usize),
}

#[derive(Clone, Debug)]
pub struct Request {
    pub method: String,
    /// The path and the query.
    pub target: String,
    pub headers: BTreeMap<String, String>,
    pub body: String,
    pub arrived_at: SystemTime,
    is_accepted: bool,
}

pub struct Receiver {
    port: u16,
    shared: Arc<Shared>,
    server: Option<Server>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    released: OnceLock<()>,
}

#[derive(Default)]
struct State {
    requests: Vec<Request>,
    by_path: BTreeMap<String, Behaviour>,
    default: Behaviour,
}

impl Receiver {
    /// Starts a receiver that accepts every request.
    pub fn start() -> Self {
        Self::with(Behaviour::Accept)
    }

    pub fn with(default: Behaviour) -> Self {
        let mut receiver = Self { port: free_port(), shared: Arc::default(), server: None };
        receiver.set_default(default);
        receiver.restart();
        receiver
    }

    /// Closes the port and all connections.
    pub fn stop(&mut self) {
        self.server = None;
    }

    pub fn restart(&mut self) {
        let shared = Arc::clone(&self.shared);
        self.server = Some(Server::on_port(self.port, Arc::new(move |request| shared.respond(request))));
    }

    pub fn origin(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    pub fn url(&self, path: &str) -> String {
        self.origin() + path
    }

    pub fn set(&self, path: &str, behaviour: Behaviour) {
        self.shared.state().by_path.insert(path.to_owned(), behaviour);
    }

    /// Sets the behaviour of the paths that have none of their own.
    pub fn set_default(&self, behaviour: Behaviour) {
        self.shared.state().default = behaviour;
    }

    /// Ends [`Behaviour::Hold`].
    pub fn release(&self) {
        _ = self.shared.released.set(());
    }

    /// Returns all requests, including those that were not accepted.
    pub fn all(&self) -> Vec<Request> {
        self.shared.state().requests.clone()
    }

    pub fn attempts(&self) -> usize {
        self.shared.state().requests.len()
    }

    /// Returns all requests for a path.
    pub fn requests(&self, path: &str) -> Vec<Request> {
        self.shared.state().requests.iter().filter(|it| it.target.split('?').next() == Some(path)).cloned().collect()
    }

    pub fn accepted(&self) -> Vec<Request> {
        self.shared.state().requests.iter().filter(|it| it.is_accepted).cloned().collect()
    }

    /// Returns the accepted requests, and forgets all requests.
    pub fn take(&self) -> Vec<Request> {
        self.shared.state().requests.drain(..).filter(|it| it.is_accepted).collect()
    }

    /// Returns the alerts in the accepted requests for a path.
    pub fn alerts(&self, path: &str) -> Vec<Value> {
        self.requests(path).iter().filter(|it| it.is_accepted).flat_map(Request::alerts).collect()
    }

    /// Returns the distinct values that the accepted alerts have at a JSON pointer.
    pub fn values(&self, path: &str, pointer: &str) -> BTreeSet<String> {
        self.alerts(path).iter().filter_map(|alert| alert.pointer(pointer)).map(text).collect()
    }

    /// Returns the sorted IDs of all accepted alerts, with any repeats.
    pub fn ids(&self) -> Vec<String> {
        let mut ids: Vec<_> = self.accepted().iter().flat_map(Request::alerts).map(|it| text(&it["id"])).collect();
        ids.sort();
        ids
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder of the lock panics")
    }

    fn respond(&self, request: &server::Request) -> Reply {
        let (arrived_at, server::Request { method, target, path, headers, body, .. }) =
            (SystemTime::now(), request.clone());
        let body = String::from_utf8(body).expect("the body is text");
        let reply =
            |status| Reply::new(status, if status < 300 { String::new() } else { format!("Cannot POST {path}") });
        let mut state = self.state();
        let behaviour = state.by_path.get(&path).copied().unwrap_or(state.default);
        let earlier = || state.requests.iter().filter(|it| it.target == target).count();
        let reply = match behaviour {
            Behaviour::Status(status) => reply(status),
            Behaviour::Respond(status, name, value) => reply(status).with(name, value),
            Behaviour::RejectContaining(text) if body.contains(text) => reply(400),
            Behaviour::HangOn(text) if body.contains(text) => Reply::none(After::Stall),
            Behaviour::HangAfter(accepted) if earlier() >= accepted => Reply::none(After::Stall),
            Behaviour::Accept
            | Behaviour::Hold
            | Behaviour::RejectContaining(_)
            | Behaviour::HangOn(_)
            | Behaviour::HangAfter(_) => Reply::new(200, "ok"),
        };
        let is_accepted = (200..300).contains(&reply.status);
        state.requests.push(Request { method, target, headers, body, arrived_at, is_accepted });
        drop(state);
        if matches!(behaviour, Behaviour::Hold) {
            self.released.wait();
        }
        reply
    }
}

impl Request {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    /// Returns the alerts of a single or batched request in any format.
    pub fn alerts(&self) -> Vec<Value> {
        let unbatch = |value: serde_json::Result<Value>| {
            let value = value.expect("the body is JSON");
            let batch = value.as_array().or(value["data"]["alerts"].as_array());
            batch.cloned().unwrap_or_else(|| vec![value.clone()])
        };
        serde_json::Deserializer::from_str(&self.body).into_iter().flat_map(unbatch).collect()
    }
}

fn text(value: &Value) -> String {
    value.as_str().expect("the value is a string").to_owned()
}
