//! `dragnet rules pause`, `resume` and `retire`: change whether a ruleset hunts.

use anyhow::Result;
use protocol::v1;
use types::Name;

use super::{Context, show::state_name};

pub(super) async fn set(name: &Name, state: v1::RulesetState, ctx: &mut Context) -> Result<()> {
    ctx.cluster.set_ruleset_state(name, state).await?;
    let state = state_name(state);
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "name": name, "state": state }));
    }
    ctx.out.line(format!("{name} is now {state}"))
}
