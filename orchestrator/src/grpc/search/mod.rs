//! The `Search` service. Each call asks a worker to search the next page of files.

mod page;
mod snapshots;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use protocol::{
    ConvertError,
    v1::{self, scan_done_report, scan_order, search_server},
};
use scheduling::{AuditAction, State};
use tonic::{Request, Response, Status};
use types::{CorpusId, Digest, Name, Tenant};

use self::{
    page::{Cursor, Origin, Page},
    snapshots::Snapshots,
};
use super::gate;
use crate::{auth::admit, leader::orders, node::Node};

const MAX_CORPORA: usize = 64;
/// Time budget for one page of a search. Once it is spent, the worker does not begin scanning any more files. This lets
/// other on-demand requests run between pages.
const PAGE_TIME_MS: u64 = 2000;
/// Timeout for a worker to search one page. This timeout plus the wait for a free worker must stay below the router's
/// timeout of 120 s.
const WORKER_TIMEOUT: Duration = Duration::from_secs(100);

pub(crate) struct Service {
    node: Arc<Node>,
    snapshots: Snapshots,
}

impl Service {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self { node, snapshots: Snapshots::default() }
    }
}

#[tonic::async_trait]
impl search_server::Search for Service {
    async fn find(&self, request: Request<v1::SearchRequest>) -> Result<Response<v1::SearchResponse>, Status> {
        let (caller, v1::SearchRequest { tenant, pattern, corpora, cursor }) = admit(request)?;
        let (index, state) = gate::read_snapshot(&self.node, &tenant).await?;
        let tenant = tenant.parse::<Tenant>().map_err(|error| Status::invalid_argument(error.to_string()))?;
        let pattern = pattern.ok_or_else(ConvertError::missing("pattern"))?;
        pattern.to_rule().map_err(|error| Status::invalid_argument(error.to_string()))?;
        let selected = select(&state, &tenant, &corpora)?;
        let now = Origin { index, epoch: state.tenancy(&tenant).map_or(0, |tenancy| tenancy.epoch) };
        let cursor = Cursor::parse(&cursor, now)?;
        let current = selected.keys().filter_map(|id| Some((*id, state.corpus(*id)?.clone()))).collect();
        let page = Page::at(&state, &self.snapshots.get_or_insert(cursor.origin.index, current), cursor);
        drop(state); // a page takes seconds

        // The pattern may be a secret, so only its digest is recorded. The pages of a search share one record.
        let about = describe(&pattern, if corpora.is_empty() { None } else { Some(&selected) });
        let action = caller.audit_action("Search/Find").about_cluster(about);
        let action = action.with_digest(Digest::of(pattern.query.as_bytes()));
        self.node.read_audit.record_inspection(AuditAction { tenant: Some(tenant.clone()), ..action }).await?;

        let Some(page) = page else { return Ok(Response::new(v1::SearchResponse::default())) };
        search(&self.node, &tenant, pattern, page).await.map(Response::new)
    }
}

async fn search(
    node: &Node,
    tenant: &Tenant,
    pattern: v1::SearchPattern,
    mut page: Page,
) -> Result<v1::SearchResponse, Status> {
    let Some(corpus) = page.corpus.take() else { return Ok(page.skip_suspended()) };
    let unindexed_corpus = if corpus.index_percent == 0 { page.name.to_string() } else { String::new() };
    let store = &node.storage.store;
    let order = scan_order::Part::Search(v1::SearchOrder {
        storage_url: store.url().to_owned(),
        storage_marker: store.marker().unwrap_or_default().to_owned(),
        corpus: Some(corpus),
        pattern: Some(pattern),
        segments: std::mem::take(&mut page.segments),
        time_limit_ms: PAGE_TIME_MS,
    });
    match orders::run(&node.on_demand, tenant, v1::OrderKind::Search, order, WORKER_TIMEOUT).await? {
        (_, scan_done_report::Result::Searched(report)) => {
            Ok(v1::SearchResponse { unindexed_corpus, ..page.finish(report) })
        }
        (worker, _) => Err(orders::unexpected_result(&worker)),
    }
}

/// Returns the named corpora, or all of the tenant's corpora if `names` is empty.
fn select(state: &State, tenant: &Tenant, names: &[String]) -> Result<BTreeMap<CorpusId, Name>, Status> {
    if names.len() > MAX_CORPORA {
        return Err(Status::invalid_argument(format!("a search can name at most {MAX_CORPORA} corpora")));
    }
    for name in names {
        orders::corpus(state, tenant, name)?;
    }
    let is_named = |name: &Name| names.is_empty() || names.iter().any(|named| named == name.as_str());
    let own = state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant && is_named(&corpus.key.name));
    let selected: BTreeMap<_, _> = own.map(|(id, corpus)| (id, corpus.key.name.clone())).collect();
    if selected.is_empty() {
        return Err(Status::failed_precondition("there is no corpus to search; add one first"));
    }
    Ok(selected)
}

fn describe(pattern: &v1::SearchPattern, named: Option<&BTreeMap<CorpusId, Name>>) -> String {
    let kind = if pattern.hex { "hex" } else { "text" };
    let modifiers = [(pattern.wide, "wide "), (pattern.nocase, "nocase ")];
    let modifiers: String = modifiers.into_iter().filter_map(|(is_set, word)| is_set.then_some(word)).collect();
    let corpora = named.map_or_else(
        || "every corpus".to_owned(),
        |named| named.values().map(|name| format!("corpus {name}")).collect::<Vec<_>>().join(", "),
    );
    format!("{modifiers}{kind} in {corpora}")
}
