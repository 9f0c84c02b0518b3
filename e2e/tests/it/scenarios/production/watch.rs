//! Watches all Dragnet resources and their Events, and records every false alarm.
//!
//! The API server streams each stored version of an object, so a state is seen however briefly it lasts.

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::context::{TestContext, text};
use crate::scenarios::plugin::user::{Session, User};

const GROUP: &str = "dragnet.dev";
const API_VERSION: &str = "dragnet.dev/v1alpha1";

/// Time after which the API server ends a watch. It exceeds the test's deadline.
const WATCH_TIMEOUT_SECS: u32 = 7200;

/// Watches of every Dragnet kind and of Events. Objects outside `namespaces` are ignored.
pub(super) struct Watch<'s> {
    ctx: &'s TestContext<'s>,
    namespaces: &'s [&'s str],
    streams: Vec<Stream<'s>>,
    /// UIDs of the resources that have been ready. They serve from then on, so they must stay ready.
    serving: BTreeSet<String>,
}

impl<'s> Watch<'s> {
    pub(super) fn start(ctx: &'s TestContext<'s>, user: &User<'s>, namespaces: &'s [&'s str]) -> Result<Self> {
        let mut streams = vec![Stream::start(ctx, user, "/api/v1", "events")?];
        for crd in ctx.kubectl().list("crd", None)? {
            if text(&crd, "/spec/group") == GROUP {
                let plural = text(&crd, "/spec/names/plural");
                streams.push(Stream::start(ctx, user, &format!("/apis/{API_VERSION}"), plural)?);
            }
        }
        Ok(Self { ctx, namespaces, streams, serving: BTreeSet::new() })
    }

    /// Returns the distinct false alarms since the last call.
    pub(super) fn take_alarms(&mut self) -> Result<Vec<String>> {
        let mut alarms = Vec::new();
        for stream in &mut self.streams {
            for object in stream.catch_up(self.ctx, self.namespaces)? {
                let found = if object["kind"] == "Event" {
                    Vec::from_iter(event_alarm(&object))
                } else {
                    condition_alarms(&object, &mut self.serving)
                };
                for alarm in found {
                    if !alarms.contains(&alarm) {
                        alarms.push(alarm);
                    }
                }
            }
        }
        Ok(alarms)
    }

    /// Returns the kinds of which no object has been seen.
    pub(super) fn unseen_kinds(&self) -> Vec<&str> {
        let unseen = self.streams.iter().filter(|stream| stream.seen.is_empty());
        unseen.map(|stream| stream.plural.as_str()).collect()
    }
}

/// Returns an alarm if the Event is a Warning about a Dragnet resource.
fn event_alarm(event: &Value) -> Option<String> {
    let subject = &event["involvedObject"];
    if event["type"] != "Warning" || subject["apiVersion"] != API_VERSION {
        return None;
    }
    Some(describe(text(subject, "/kind"), subject, "got a Warning", event))
}

/// Returns the alarms in one version of a resource, and adds the resource to `serving` if it is ready.
fn condition_alarms(resource: &Value, serving: &mut BTreeSet<String>) -> Vec<String> {
    let kind = text(resource, "/kind");
    let metadata = &resource["metadata"];
    let condition = |name: &str| {
        let mut conditions = resource["status"]["conditions"].as_array().into_iter().flatten();
        conditions.find(|condition| condition["type"] == name).unwrap_or(&Value::Null)
    };
    let mut alarms = Vec::new();
    let degraded = condition("Degraded");
    if degraded["status"] == "True" {
        alarms.push(describe(kind, metadata, "was Degraded", degraded));
    }
    let ready = condition("Ready");
    let uid = text(metadata, "/uid");
    if ready["status"] == "True" {
        serving.insert(uid.to_owned());
    } else if serving.contains(uid) {
        alarms.push(describe(kind, metadata, "was no longer Ready", ready));
    }
    alarms
}

/// Formats an alarm. `subject` has the resource's namespace and name, and `cause` has a reason and a message.
fn describe(kind: &str, subject: &Value, problem: &str, cause: &Value) -> String {
    let resource = format!("{kind} {}/{}", text(subject, "/namespace"), text(subject, "/name"));
    format!("{resource} {problem}: {}: {}", text(cause, "/reason"), text(cause, "/message"))
}

/// A watch of one kind in all namespaces.
struct Stream<'s> {
    plural: String,
    kubectl: Session<'s>,
    /// Number of bytes of kubectl's output that have been parsed.
    offset: usize,
    /// Resource versions that have been received.
    seen: BTreeSet<String>,
}

impl<'s> Stream<'s> {
    fn start(ctx: &TestContext<'_>, user: &User<'s>, api: &str, plural: &str) -> Result<Self> {
        // Starting at a known version covers the changes that happen before kubectl has connected.
        let list = ctx.kubectl().run(&["get", "--raw", &format!("{api}/{plural}?limit=1")])?;
        let list: Value = serde_json::from_str(&list)?;
        let version = text(&list, "/metadata/resourceVersion");
        let query = format!("watch=true&resourceVersion={version}&timeoutSeconds={WATCH_TIMEOUT_SECS}");
        let kubectl = user.start(&format!("kubectl get --raw '{api}/{plural}?{query}'"))?;
        Ok(Self { plural: plural.to_owned(), kubectl, offset: 0, seen: BTreeSet::new() })
    }

    /// Returns the versions that were stored since the last call, oldest first. It waits for the current ones, so a
    /// broken watch is an error.
    fn catch_up(&mut self, ctx: &TestContext<'_>, namespaces: &[&str]) -> Result<Vec<Value>> {
        let mut current = BTreeSet::new();
        for namespace in namespaces {
            let objects = ctx.in_namespace(namespace).kubectl().list(&self.plural, None)?;
            current.extend(objects.iter().map(resource_version));
        }
        let mut versions = Vec::new();
        ctx.wait_for(&format!("the watch of {} has caught up", self.plural), 20, || {
            for object in self.read_objects()? {
                if namespaces.contains(&text(&object, "/metadata/namespace")) {
                    self.seen.insert(resource_version(&object));
                    versions.push(object);
                }
            }
            Ok(current.is_subset(&self.seen).then_some(()))
        })?;
        Ok(versions)
    }

    /// Returns the objects of the watch events that kubectl has printed since the last call.
    fn read_objects(&mut self) -> Result<Vec<Value>> {
        let output = self.kubectl.output()?;
        // The last line may be incomplete.
        let Some((lines, _)) = output[self.offset..].rsplit_once('\n') else { return Ok(Vec::new()) };
        let mut objects = Vec::new();
        for line in lines.lines() {
            let mut event: Value = serde_json::from_str(line).with_context(|| format!("kubectl printed {line}"))?;
            ensure!(event["type"] != "ERROR", "the watch failed: {line}");
            objects.push(event["object"].take());
        }
        self.offset += lines.len() + 1;
        Ok(objects)
    }
}

fn resource_version(object: &Value) -> String {
    text(object, "/metadata/resourceVersion").to_owned()
}
