//! Requests for reports. The `reports` crate builds their rules and answers.

use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, reports_client::ReportsClient},
};
use types::Name;

use crate::{Cluster, Result, cluster::PUSH_TIMEOUT};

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
