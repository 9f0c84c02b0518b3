//! Requests for reports. The `reports` crate builds their rules and answers.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, reports_client::ReportsClient},
};
use types::Name;

use crate::{
    Cluster, Error, Result,
    call::{TIMEOUT, new_rpc_error},
    cluster::PUSH_TIMEOUT,
    next_message,
    site::require_all_cells,
};

impl Cluster {
    /// Creates a report, or refreshes it if it exists.
    pub fn put_report(&self, request: v1::PutReportRequest) -> BoxFuture<'_, Result<v1::Report>> {
        Box::pin(async move {
            let timeout = PUSH_TIMEOUT + protocol::ruleset_allowance(request.artifact.len());
            self.call("create the report", timeout, request).await
        })
    }

    /// Lists the tenant's reports, newest first.
    pub fn reports(&self) -> BoxFuture<'_, Result<Vec<v1::Report>>> {
        Box::pin(async move {
            let request = v1::ListReportsRequest { tenant: self.tenant().to_string() };
            let response = self.call("list the reports", TIMEOUT, request).await?;
            Ok(response.reports)
        })
    }

    /// Returns a report with the progress and the gaps of its search.
    pub fn report<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<v1::GetReportResponse>> {
        Box::pin(async move {
            let request = v1::GetReportRequest { key: Some(self.key(name)) };
            self.call("open the report", TIMEOUT, request).await
        })
    }

    /// Returns the recorded hits of the tenant's reports, with one item for each report. Returns `None` if the leader
    /// runs a release that records none.
    pub fn report_hits(
        &self,
        request: v1::ReadReportHitsRequest,
    ) -> BoxFuture<'_, Result<Option<Vec<v1::ReportHits>>>> {
        Box::pin(async move {
            let mut reports: Vec<v1::ReportHits> = Vec::new();
            let mut add =
                |message: v1::ReportHits| match reports.last_mut().filter(|last| last.report == message.report) {
                    Some(last) => last.hits.extend(message.hits),
                    None => reports.push(message),
                };
            let is_recorded = self.visit_report_hits(request, &mut add).await?;
            Ok(is_recorded.then_some(reports))
        })
    }

    /// Like [`Self::report_hits`], but passes each message to `visit` as it arrives. A report's first message describes
    /// its record, and the others have its hits. Returns false if the leader records none.
    pub fn visit_report_hits<'a>(
        &'a self,
        request: v1::ReadReportHitsRequest,
        visit: &'a mut (dyn FnMut(v1::ReportHits) + Send),
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            let timeout = TIMEOUT + Duration::from_millis(request.wait_ms.into());
            let request = v1::ReadReportHitsRequest { tenant: self.tenant().to_string(), ..request };
            let open = |channel| {
                let mut client = ReportsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let request = request.clone();
                async move { client.read_report_hits(request).await }
            };
            let response = self.call_with(timeout, open).await.map_err(new_rpc_error("read the hits of reports"));
            let mut messages = match response {
                Err(Error::Unsupported { .. }) => return Ok(false),
                response => require_all_cells(response?)?,
            };
            loop {
                let message: v1::ReportHits =
                    next_message(&mut messages).await?.ok_or(Error::Interrupted { source: None })?;
                if message.is_last {
                    return Ok(true);
                }
                visit(message);
            }
        })
    }

    /// Changes a report, and returns it unless it was deleted. Only an activation takes an `artifact`.
    pub fn change_report<'a>(
        &'a self,
        name: &'a Name,
        action: v1::ReportAction,
        artifact: Vec<u8>,
    ) -> BoxFuture<'a, Result<Option<v1::Report>>> {
        Box::pin(async move {
            let timeout = PUSH_TIMEOUT + protocol::ruleset_allowance(artifact.len());
            let request = v1::ChangeReportRequest { key: Some(self.key(name)), action: action.into(), artifact };
            let response = self.call("change the report", timeout, request).await?;
            Ok(response.report)
        })
    }
}
