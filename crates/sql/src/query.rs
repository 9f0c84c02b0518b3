//! Loads the tables that a query reads, and runs the query.

use std::{collections::BTreeSet, sync::Arc};

use client::{
    Cluster, Members,
    findings::{Filter, ObjectReader, Outlines, Pass, SkippedObjects},
};
use protocol::v1::{self, read_tables_response::Part};
use rusqlite::types::{Value, ValueRef};

use crate::{
    Error, QueryError, Result,
    database::{self, Database, Reads},
    member, names, partly_scanned,
    policies::Policies,
    pushdown::Pushdown,
    triage::Triage,
};

/// The tenants whose rows a query sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The tenant of the [`Cluster`] client.
    Tenant,
    AllTenants,
}

/// Returns the names, descriptions and columns of all tables.
pub async fn tables(cluster: &Cluster, scope: Scope) -> Result<Vec<v1::Table>> {
    let members = Members::find(cluster).await?;
    let head = member::read(cluster, &members, schema_request(cluster, &members, scope)).await?.head;
    Ok(database::tables(head.tables))
}

/// Returns a request for the table schemas, without any rows. The request carries a log index, so that a follower
/// catches up with the leader before it responds.
fn schema_request(cluster: &Cluster, members: &Members, scope: Scope) -> v1::ReadTablesRequest {
    let tenant = match scope {
        Scope::Tenant => cluster.tenant().to_string(),
        Scope::AllTenants => String::new(),
    };
    v1::ReadTablesRequest {
        tenant,
        from_index: members.log_index,
        knows_stored_version: true,
        kept: true,
        ..v1::ReadTablesRequest::default()
    }
}

/// Returns the tenants whose findings `request` may list.
async fn tenants(cluster: &Cluster, members: &Members, request: &v1::ReadTablesRequest) -> Result<BTreeSet<String>> {
    if !request.tenant.is_empty() {
        return Ok(BTreeSet::from([request.tenant.clone()]));
    }
    let request = v1::ReadTablesRequest { tables: Vec::new(), ..request.clone() };
    let (mut parts, mut tenants) = (member::read(cluster, members, request).await?.parts, BTreeSet::new());
    while let Part::Findings(object) = member::next_part(&mut parts).await? {
        tenants.extend(object.ruleset.map(|ruleset| ruleset.tenant));
    }
    Ok(tenants)
}

/// A validated query, with a snapshot of the tables that it reads.
pub struct Query {
    text: String,
    database: Database,
    outlines: Option<Arc<dyn Outlines>>,
    /// The Raft log index of the snapshot, or `None` if a router merged the snapshots of several tenants.
    pub log_index: Option<u64>,
    /// Cells of a site that did not respond. The query's result omits their tenants, so the caller must check this
    /// field.
    pub missing_cells: Vec<String>,
    /// Findings objects that could not be read. The query's result omits their findings, so the caller must check this
    /// field.
    pub skipped: SkippedObjects,
    /// Explains why some values of `exceptions.name` are NULL. `None` if no names are missing.
    pub missing_names: Option<String>,
}

impl Query {
    /// Validates a query and fetches the tables that it reads. With `outlines`, a query that selects few findings
    /// fetches fewer findings objects.
    pub async fn load(
        cluster: &Cluster,
        scope: Scope,
        text: &str,
        outlines: Option<Arc<dyn Outlines>>,
    ) -> Result<Self> {
        let members = Members::find(cluster).await?;
        let request = schema_request(cluster, &members, scope);
        let head = member::read(cluster, &members, request.clone()).await?.head;
        let mut database = Database::new(database::tables(head.tables))?;
        let reads = database.reads(text)?;
        let (text, skipped) = (text.to_owned(), SkippedObjects::default());
        let log_index = (!members.are_routers || scope == Scope::Tenant).then_some(head.log_index);
        let mut query =
            Self { text, database, outlines, log_index, missing_cells: Vec::new(), skipped, missing_names: None };
        let request =
            v1::ReadTablesRequest { tables: reads.member_tables(), findings: reads.has("findings"), ..request };
        let tenant = request.tenant.clone();
        if !request.tables.is_empty() || request.findings {
            query.load_tables(cluster, &members, request, &reads).await?;
        }
        if reads.has(partly_scanned::TABLE) {
            partly_scanned::fill(&mut query.database, cluster, tenant).await?;
        }
        Ok(query)
    }

    async fn load_tables(
        &mut self,
        cluster: &Cluster,
        members: &Members,
        mut request: v1::ReadTablesRequest,
        reads: &Reads,
    ) -> Result<()> {
        let mut triage = Triage::new(reads);
        if reads.has_column("findings", "in_inbox") {
            for tenant in Box::pin(tenants(cluster, members, &request)).await? {
                triage.read_before_listing(cluster, tenant).await?;
            }
            // A follower's listing must not be older than the triage.
            request.from_index = Members::find(cluster).await?.log_index;
        }
        let tenant = request.tenant.clone();
        let member::Read { head, mut parts, missing_cells } = member::read(cluster, members, request).await?;
        (self.log_index, self.missing_cells) = (self.log_index.and(Some(head.log_index)), missing_cells);
        // Read the whole stream before fetching any findings object. Pausing the stream for those fetches would exceed
        // the member's timeout.
        let mut findings_objects = Vec::new();
        loop {
            match member::next_part(&mut parts).await? {
                Part::Rows(rows) => self.database.insert(rows)?,
                Part::Findings(object) => findings_objects.push(object),
                Part::End(v1::TablesEnd {}) => break,
                Part::Tables(_) => return Err(Error::InvalidResponse),
            }
        }
        Box::pin(self.load_findings(cluster, findings_objects, tenant.clone(), triage, reads)).await?;
        if reads.has_column("exceptions", "name") {
            self.missing_names = match self.log_index {
                Some(_) => names::fill(&mut self.database, cluster, &head.storage_url, tenant).await?,
                None => names::fill_by_tenant(&mut self.database, cluster).await?,
            };
            if self.missing_names.is_none() && self.database.has_unnamed_exceptions()? {
                self.missing_names =
                    Some("segments were merged or rescanned during the query; run it again".to_owned());
            }
        }
        Ok(())
    }

    /// Fills the table `findings` from those of the listed objects that can affect the result.
    async fn load_findings(
        &mut self,
        cluster: &Cluster,
        objects: Vec<v1::FindingsObject>,
        tenant: String,
        mut triage: Triage,
        reads: &Reads,
    ) -> Result<()> {
        let mut policies = Policies::new(reads);
        for object in &objects {
            let Some(ruleset) = &object.ruleset else { continue };
            policies.of(cluster, &ruleset.tenant).await?;
            triage.of(cluster, &ruleset.tenant).await?;
        }
        let mut filter = Filter { gone: true, kept: true, ..Filter::default() };
        if let Some(pushdown) = Pushdown::new(&self.text, policies.clone(), triage.clone()) {
            filter.outlines = self.outlines.take().filter(|_| pushdown.uses_outlines());
            filter.interest = Some(Arc::new(pushdown));
        }
        let (mut pass, mut reader) = (Pass::over(objects, tenant, &filter)?, ObjectReader::new(cluster));
        while let Some(mut batch) = pass.next(&mut reader).await? {
            let Some(first) = batch.findings.first() else { continue };
            let matcher = policies.of(cluster, &first.tenant).await?;
            let decisions = triage.of(cluster, &first.tenant).await?;
            batch.findings.iter_mut().for_each(|finding| policies.set_host(finding));
            self.database.insert_findings(&batch.findings, batch.presence, &matcher, decisions, reads)?;
        }
        self.skipped = pass.finish(false).skipped;
        Ok(())
    }

    /// Makes the query fail once `should_stop` returns true. SQLite calls `should_stop` periodically while the query
    /// runs.
    pub fn stop_when(&mut self, should_stop: impl FnMut() -> bool + Send + 'static) -> Result<()> {
        self.database.stop_when(should_stop)
    }

    /// Compiles the query.
    pub fn prepare(&self) -> Result<Statement<'_>> {
        self.database.prepare(&self.text).map(Statement)
    }
}

/// A compiled query.
pub struct Statement<'a>(rusqlite::Statement<'a>);

impl Statement<'_> {
    /// Returns the names of the result's columns. They need not be unique.
    pub fn column_names(&self) -> Vec<String> {
        self.0.column_names().map(ToOwned::to_owned).collect()
    }

    /// Runs the query. Rows are computed as the iterator advances, which blocks the calling thread.
    pub fn rows(&mut self) -> impl Iterator<Item = Result<Vec<Value>>> {
        let columns = self.0.column_count();
        let mut rows = self.0.raw_query();
        std::iter::from_fn(move || match rows.next().transpose()? {
            Ok(row) => Some((0..columns).map(|column| Ok(to_owned_value(row.get_ref(column)?))).collect()),
            // Errors here are caused by values, such as a malformed JSON path or an overflow.
            Err(error) => Some(Err(QueryError::Other(error.to_string()).into())),
        })
    }
}

/// Copies a value. Text is converted lossily, because a blob that is cast to text need not be valid UTF-8.
fn to_owned_value(value: ValueRef<'_>) -> Value {
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(integer) => Value::Integer(integer),
        ValueRef::Real(real) => Value::Real(real),
        ValueRef::Text(text) => Value::Text(String::from_utf8_lossy(text).into_owned()),
        ValueRef::Blob(bytes) => Value::Blob(bytes.to_vec()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loading_can_run_on_a_multithreaded_runtime() {
        fn assert_send(_: impl Send) {}
        let cluster = Cluster::new(Vec::new(), types::Tenant::default());
        assert_send(Query::load(&cluster, Scope::Tenant, "select 1", None));
    }
}
