//! `dragnet cluster confirm`: starts a restored tenant that is on hold.

use anyhow::Result;
use protocol::v1;
use serde_json::json;
use types::Tenant;

use super::{REQUEST_TIMEOUT, call_leader};
use crate::commands::Context;

pub(super) async fn run(ctx: &mut Context, tenant: &Tenant) -> Result<()> {
    let operation = format!("confirm tenant {tenant}");
    let request = v1::ConfirmTenantRequest { name: tenant.to_string() };
    let v1::ConfirmTenantResponse { was_held } = call_leader(ctx, &operation, REQUEST_TIMEOUT, request).await?;
    if ctx.out.is_json() {
        ctx.out.value(&json!({ "tenant": tenant, "was_held": was_held }))
    } else if was_held {
        ctx.out.line(format!("confirmed tenant {tenant}; its scans, alerts and feeds are starting"))
    } else {
        ctx.out.line(format!("tenant {tenant} is not on hold; nothing was changed"))
    }
}
