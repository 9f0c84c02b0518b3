//! Serves `ReadTables`. Each tenant's rows are a consistent snapshot, but different tenants are read at different
//! times.

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use protocol::v1::{self, read_tables_response::Part};
use tonic::{Response, Status};
use types::Tenant;

use super::streams::{Reachable, all_missing};
use crate::{
    calls::{Call, Outcome, Responses, once, respond, tenant::Scope},
    cells::{Cell, Reply},
    codec::{decode, encode},
    rules::Effect,
    search::{CellLookup, LONG_MOVE_TIMEOUT},
    upload::Source,
};

/// The tables whose rows belong to a cell and not to a tenant.
const CELL_TABLES: [&str; 2] = ["sessions", "members"];

impl Call {
    pub(in crate::calls) async fn read_tables(&self, encoded: Bytes) -> Outcome {
        // The client's index may be from another cell's log. It is not needed, because the leader serves the read.
        let request = v1::ReadTablesRequest { from_index: 0, ..decode(&encoded)? };
        match self.scope(request.tenant.clone(), &encoded).await? {
            Scope::One(tenant) => Ok(Response::new(self.tenant_tables(&tenant, request).await?.boxed())),
            Scope::All => self.all_tables(request).await,
            Scope::Invalid => self.forward_to_any_cell(&Source::Message(encode(&request))).await,
        }
    }

    async fn all_tables(&self, request: v1::ReadTablesRequest) -> Outcome {
        let Reachable { cells, tenants, mut missing } = self.reachable().await?;
        let first = cells.first().ok_or_else(all_missing)?;
        let schema = read_head(&mut self.cell_tables(first, Vec::new()).await?).await?;
        if let Some(unknown) = request.tables.iter().find(|name| !schema.tables.iter().any(|it| it.name == **name)) {
            return Err(Status::not_found(format!("there is no table {unknown}")));
        }
        // Return only the schema, because the other fields are specific to one cell. With no storage URL, clients read
        // file names through the router.
        let head = v1::FrozenTables { tables: schema.tables, ..v1::FrozenTables::default() };

        let (of_cells, tables): (Vec<_>, Vec<_>) =
            request.tables.iter().cloned().partition(|name| CELL_TABLES.contains(&name.as_str()));
        let cells = if of_cells.is_empty() {
            Vec::new()
        } else {
            missing.extend(self.router.cells.all().iter().map(|cell| cell.name.clone()));
            missing.retain(|name| !cells.iter().any(|cell| cell.name == *name));
            cells
        };
        let tenants = if tables.is_empty() && !request.findings { Vec::new() } else { tenants };
        let request = v1::ReadTablesRequest { tables, ..request };

        let (for_tenants, for_cells) = (self.clone(), self.clone());
        let tenants =
            stream::iter(tenants).then(move |tenant| for_tenants.clone().tenant_rows(tenant, request.clone()));
        let cells = stream::iter(cells).then(move |cell| for_cells.clone().cell_rows(cell, of_cells.clone()));
        let rows = tenants.chain(cells).try_flatten().boxed();
        let part = |part| once(encode(&v1::ReadTablesResponse { part: Some(part) }));
        Ok(respond(part(Part::Tables(head)).chain(rows).chain(part(Part::End(v1::TablesEnd {}))).boxed(), &missing))
    }

    async fn tenant_rows(self, tenant: Tenant, request: v1::ReadTablesRequest) -> Result<Responses, Status> {
        rows(self.tenant_tables(&tenant, request).await?).await
    }

    async fn cell_rows(self, cell: Arc<Cell>, tables: Vec<String>) -> Result<Responses, Status> {
        rows(self.cell_tables(&cell, tables).await?).await
    }

    async fn tenant_tables(&self, tenant: &Tenant, request: v1::ReadTablesRequest) -> Result<Reply, Status> {
        let source = Source::Message(encode(&v1::ReadTablesRequest { tenant: tenant.to_string(), ..request }));
        Ok(self
            .send(CellLookup::new(&self.router, tenant, Effect::Read, LONG_MOVE_TIMEOUT), self.route.path, &source)
            .await?)
    }

    async fn cell_tables(&self, cell: &Arc<Cell>, tables: Vec<String>) -> Result<Reply, Status> {
        let source = Source::Message(encode(&v1::ReadTablesRequest { tables, ..v1::ReadTablesRequest::default() }));
        Ok(cell.call(self.route.path, self.forwarded.as_ref(), &source).await?)
    }
}

async fn read_head(reply: &mut Reply) -> Result<v1::FrozenTables, Status> {
    let message = reply.try_next().await?.ok_or_else(truncated)?;
    match decode::<v1::ReadTablesResponse>(&message)?.part {
        Some(Part::Tables(head)) => Ok(head),
        Some(Part::Rows(_) | Part::Findings(_) | Part::End(_)) | None => Err(truncated()),
    }
}

/// Returns the row messages of a `ReadTables` response, without the header and the end marker.
async fn rows(mut reply: Reply) -> Result<Responses, Status> {
    read_head(&mut reply).await?;
    Ok(stream::try_unfold(reply, next_rows).boxed())
}

async fn next_rows(mut reply: Reply) -> Result<Option<(Bytes, Reply)>, Status> {
    let message = reply.try_next().await?.ok_or_else(truncated)?;
    let is_end = matches!(decode::<v1::ReadTablesResponse>(&message)?.part, Some(Part::End(_)));
    Ok((!is_end).then_some((message, reply)))
}

fn truncated() -> Status {
    Status::unavailable("a cell stopped sending its tables; try again")
}
