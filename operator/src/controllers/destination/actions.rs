//! Handles two annotations: one sends a test alert, and the other replays alerts for all current findings. The action
//! runs each time the annotation's value changes.

use crd::{AlertDestination, AlertDestinationStatus, AlertTest};
use kube::ResourceExt as _;
use protocol::v1;

use crate::{controllers::ruleset::status::truncate, runtime::Context, tenant_watch::TenantClient};

const TEST: &str = "dragnet.dev/test";
const REPLAY: &str = "dragnet.dev/replay";

/// Sends a test alert or starts a replay if the corresponding annotation has changed, and records this in `status`. The
/// next reconcile retries a failed call.
pub(super) async fn run(
    resource: &AlertDestination,
    client: &TenantClient,
    ctx: &Context,
    status: &mut AlertDestinationStatus,
) {
    let name = resource.name_any();
    if let Some(request) = new_request(resource, TEST, status.test.as_ref().map(|test| &test.request)) {
        match client.test_destination(&name).await {
            Ok(response) => {
                let test = test_result(request, &response);
                match test.delivered {
                    true => ctx.event(resource, "TestDelivered", &test.message).await,
                    false => ctx.warning(resource, "TestFailed", &test.message).await,
                }
                status.test = Some(test);
            }
            Err(error) => ctx.warning(resource, "TestFailed", format!("cannot send the test alert yet: {error}")).await,
        }
    }
    if let Some(request) = replay_request(resource, status) {
        match client.replay_destination(&name).await {
            Ok(()) => {
                ctx.event(resource, "Replayed", "queued alerts for all current findings").await;
                status.replayed = Some(request);
            }
            Err(error) => ctx.warning(resource, "NotReplayed", format!("the replay cannot start yet: {error}")).await,
        }
    }
}

/// Returns the value of the annotation for replays, unless that replay has been queued.
pub(super) fn replay_request(resource: &AlertDestination, status: &AlertDestinationStatus) -> Option<String> {
    new_request(resource, REPLAY, status.replayed.as_ref())
}

fn new_request(resource: &AlertDestination, annotation: &str, done: Option<&String>) -> Option<String> {
    resource.annotations().get(annotation).filter(|value| Some(*value) != done).cloned()
}

fn test_result(request: String, response: &v1::TestDestinationResponse) -> AlertTest {
    let message = match response.delivered {
        true => format!("the receiver accepted the test alert with HTTP status {}", response.http_status),
        false => truncate(&response.error),
    };
    AlertTest { request, delivered: response.delivered, message }
}
