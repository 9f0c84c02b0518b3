//! The `Tables` service, which exposes the replicated state to SQL clients. A blocking thread generates rows from a
//! snapshot of the state, only as fast as the client reads them.

mod rows;

use std::{ops::ControlFlow, pin::Pin, sync::Arc, time::Duration};

use auth::identity::Role;
use futures::{Stream, StreamExt as _};
use protocol::v1::{self, read_tables_response::Part, tables_server};
use tokio::{runtime::Handle, sync::mpsc, time::timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{
    gate, kept_findings,
    redact::Redactor,
    views::{self, HuntFilter},
};
use crate::{auth::admit, node::Node};
use rows::{Source, TABLES};

/// Rows per message, which gives messages of tens of kilobytes.
const ROWS_PER_MESSAGE: usize = 256;
/// Maximum number of messages buffered per client. Together they take less than 1 MB.
const QUEUE_CAPACITY: usize = 4;
/// Timeout for the client to consume a message.
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for this member to apply the Raft log up to the index that the client requested. A follower normally lags by
/// one heartbeat interval, but can lag by seconds after heavy load.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl tables_server::Tables for Service {
    type ReadTablesStream = Pin<Box<dyn Stream<Item = Result<v1::ReadTablesResponse, Status>> + Send>>;

    async fn read_tables(
        &self,
        request: Request<v1::ReadTablesRequest>,
    ) -> Result<Response<Self::ReadTablesStream>, Status> {
        let (caller, v1::ReadTablesRequest { tenant, tables, findings, from_index, knows_stored_version, kept }) =
            admit(request)?;
        if let Some(unknown) = tables.iter().find(|name| !TABLES.iter().any(|table| table.name == **name)) {
            return Err(Status::not_found(format!("there is no table {unknown}")));
        }
        if findings {
            if caller.role() == Some(Role::Viewer) {
                return Err(Status::permission_denied("reading findings requires the analyst role"));
            }
            // Reads of findings are audited, and only the leader can write to the log.
            gate::read_snapshot(&self.0, &tenant).await?;
            self.0.read_audit.record_read(caller.audit_action("Tables/ReadTables"), &tenant, "", "").await?;
        }
        let node = Arc::clone(&self.0);
        let mut applied = node.replica.view.watch_applied();
        let caught_up = timeout(CATCH_UP_TIMEOUT, applied.wait_for(|index| *index >= from_index)).await;
        if !caught_up.is_ok_and(|applied| applied.is_ok()) {
            let index = node.replica.view.last_applied().map_or(0, |id| id.index);
            return Err(Status::unavailable(format!(
                "this member has applied the log up to {index}, but the request requires index {from_index}"
            )));
        }
        let (log_index, state) = node.replica.view.clone_state();
        gate::check_read(&state, &tenant)?;
        let (sender, messages) = mpsc::channel(QUEUE_CAPACITY);
        self.0.tasks.spawn_blocking(move || {
            let mut writer = ResponseWriter { sender, runtime: Handle::current() };
            let head = v1::FrozenTables {
                log_index,
                node_id: node.replica.identity.node_id,
                storage_url: node.storage.store.url().to_owned(),
                tables: TABLES.iter().map(rows::Table::to_wire).collect(),
            };
            let leader = node.replica.leader().map_or(0, |(id, _)| id);
            let redactor = Redactor::new(&caller);
            let source = Source { tenant: &tenant, state: &state, members: node.replica.members(), leader, redactor };
            let all = HuntFilter { tenant: &tenant, ruleset: "", corpus: "" };
            let findings_in = findings.then(|| all.storage_url(&state, node.storage.store.url(), knows_stored_version));
            let kept =
                if findings && kept { kept_findings::list(&state, node.storage.store.url(), &all) } else { Vec::new() };
            // Stops early if the client has disconnected.
            let _ = writer.write_all(head, &source, &tables, findings_in, kept);
        });
        let stop = self.0.stop.clone();
        Ok(Response::new(ReceiverStream::new(messages).map(Ok).take_until(stop.cancelled_owned()).boxed()))
    }
}

struct ResponseWriter {
    sender: mpsc::Sender<v1::ReadTablesResponse>,
    runtime: Handle,
}

impl ResponseWriter {
    fn write_all(
        &mut self,
        head: v1::FrozenTables,
        source: &Source<'_>,
        requested: &[String],
        findings_in: Option<&str>,
        kept: Vec<v1::FindingsObject>,
    ) -> ControlFlow<()> {
        self.send(Part::Tables(head))?;
        for table in TABLES.iter().filter(|table| requested.iter().any(|name| table.name == *name)) {
            let message = |rows| Part::Rows(v1::TableRows { table: table.name.to_owned(), rows });
            let mut rows = Vec::new();
            (table.rows)(source, &mut |cells| {
                rows.push(v1::TableRow { cells });
                if rows.len() < ROWS_PER_MESSAGE {
                    return ControlFlow::Continue(());
                }
                self.send(message(std::mem::take(&mut rows)))
            })?;
            self.send(message(rows))?;
        }
        if let Some(storage_url) = findings_in {
            let all = HuntFilter { tenant: source.tenant, ruleset: "", corpus: "" };
            for id in all.with_findings(source.state) {
                if let Some(object) = views::findings(source.state, storage_url, id) {
                    self.send(Part::Findings(object))?;
                }
            }
        }
        kept.into_iter().try_for_each(|object| self.send(Part::Findings(object)))?;
        self.send(Part::End(v1::TablesEnd {}))
    }

    fn send(&mut self, part: Part) -> ControlFlow<()> {
        let message = v1::ReadTablesResponse { part: Some(part) };
        match self.runtime.block_on(timeout(SEND_TIMEOUT, self.sender.send(message))) {
            Ok(Ok(())) => ControlFlow::Continue(()),
            Ok(Err(_)) | Err(_) => ControlFlow::Break(()),
        }
    }
}
