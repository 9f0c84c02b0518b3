//! Requests for reports. The `reports` crate builds their rules and answers.

use std::time::Duration;

use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, reports_client::ReportsClient},
};
use types::Name;

use crate::{Cluster, Error, Result, cluster::PUSH_TIMEOUT, new_service::TIMEOUT, next_message};

impl Cluster {
    /// Creates a report, or refreshes it if it exists.
    pub fn put_report(&self, request: v1::PutReportRequest) -> BoxFuture<'_, Result<v1::Report>> {
        Box::pin(async move {
            let timeout = PUSH_TIMEOUT + protocol::ruleset_allowance(request.artifact.len());
            let call = |channel, request: v1::PutReportRequest| async move {
                ReportsClient::new(channel).put_report(request).await
            };
            self.call_new_service_with_timeout(timeout, "create the report", request, call).await
        })
    }

    /// Lists the tenant's reports, newest first.
    pub fn reports(&self) -> BoxFuture<'_, Result<Vec<v1::Report>>> {
        Box::pin(async move {
            let request = v1::ListReportsRequest { tenant: self.tenant().to_string() };
            let call = |channel, request: v1::ListReportsRequest| async move {
                ReportsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).list_reports(request).await
            };
            let response: v1::ListReportsResponse = self.call_new_service("list the reports", request, call).await?;
            Ok(response.reports)
        })
    }

    /// Returns a report with the progress and the gaps of its search.
    pub fn report<'a>(&'a self, name: &'a Name) -> BoxFuture<'a, Result<v1::GetReportResponse>> {
        Box::pin(async move {
            let request = v1::GetReportRequest { key: Some(self.key(name)) };
            let call = |channel, request: v1::GetReportRequest| async move {
                ReportsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).get_report(request).await
            };
            self.call_new_service("open the report", request, call).await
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
            let call = |channel, request: v1::ReadReportHitsRequest| async move {
                ReportsClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).read_report_hits(request).await
            };
            let response = self.call_new_service_with_timeout(timeout, "read the hits of reports", request, call).await;
            let mut messages = match response {
                Err(Error::Unsupported { .. }) => return Ok(false),
                response => response?,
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
            let call = |channel, request: v1::ChangeReportRequest| async move {
                ReportsClient::new(channel).change_report(request).await
            };
            let response: v1::ChangeReportResponse =
                self.call_new_service_with_timeout(timeout, "change the report", request, call).await?;
            Ok(response.report)
        })
    }
}
