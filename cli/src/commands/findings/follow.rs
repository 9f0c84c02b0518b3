//! Implements `--follow`, which prints findings as they are committed, and `--cursor`, which remembers the printed
//! findings between runs. Each finding is printed once, and again if it reopens.

use std::{collections::HashSet, sync::Arc, time::Duration};

use anyhow::Result;
use client::{
    Cluster, ErrorKind,
    findings::{Cursor, Filter, LastPass, ObjectReader, Outlines, ReadSummary, UnseenBatch, UnseenReader},
    text::error_chain,
};
use findings::Finding;
use protocol::v1;
use tokio::time::{Instant, sleep};

use super::{Args, Printer, Standing};
use crate::{
    commands::hints,
    dirs,
    render::{Out, one_line},
    report::notify,
    signals::Interrupt,
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which to check for unprinted findings even though no hunt has changed. A findings object that was
/// unreadable earlier may have been repaired in the meantime.
const IDLE_PASS_INTERVAL: Duration = Duration::from_secs(60);

pub(super) struct IncrementalPrinter<'a> {
    args: &'a Args,
    cluster: &'a Cluster,
    reader: ObjectReader<'a>,
    cursor: Cursor,
    last_pass: Option<LastPass>,
    /// The cache for the first pass. Later passes mostly read new objects.
    outlines: Option<Arc<dyn Outlines>>,
    /// Whether no pass has run, in this process or with this cursor file. Later passes are expected to be empty.
    is_first_pass: bool,
    printer: &'a mut Printer,
    out: &'a mut Out,
}

impl<'a> IncrementalPrinter<'a> {
    pub(super) fn new(
        args: &'a Args,
        cluster: &'a Cluster,
        printer: &'a mut Printer,
        out: &'a mut Out,
    ) -> Result<Self> {
        let since = args.filter.since.map(|since| since.at);
        let is_first_pass = args.cursor.as_ref().is_none_or(|path| !path.exists());
        let cursor = match &args.cursor {
            Some(path) => Cursor::open(path, since)?,
            None => Cursor::in_memory(since),
        };
        // A cursor file already records which objects need not be read again.
        let outlines = dirs::outlines(args.no_cache || args.cursor.is_some() || !args.filter.uses_outlines());
        Ok(Self {
            args,
            cluster,
            reader: args.reader(cluster),
            cursor,
            last_pass: None,
            outlines,
            is_first_pass,
            printer,
            out,
        })
    }

    /// Prints the findings that are not yet recorded as printed. With `--follow`, continues until `--limit` is reached
    /// or a signal arrives.
    ///
    /// Signals are handled only between batches of findings, so resuming an interrupted run prints no duplicates.
    pub(super) async fn run(mut self) -> Result<ReadSummary> {
        let interrupt = Interrupt::listen()?;
        let result = tokio::select! {
            result = Box::pin(self.passes()) => result,
            interrupted = interrupt.recv() => Err(interrupted.into()),
        };
        self.cursor.sync()?;
        result
    }

    async fn passes(&mut self) -> Result<ReadSummary> {
        if !self.args.follow {
            return self.pass().await;
        }
        let (mut last_check, mut is_failing) = (None, false);
        loop {
            match self.pass_if_changed(&mut last_check).await {
                Ok(Some(summary)) if summary.stopped_early => return Ok(summary),
                Ok(summary) => {
                    if let Some(summary) = &summary {
                        self.args.notify_omitted(summary);
                    }
                    if std::mem::take(&mut is_failing) {
                        notify("note: the cluster is reachable again");
                    }
                }
                Err(error) => {
                    let cause = error.downcast_ref::<client::Error>();
                    let Some(cause) = cause.filter(|cause| cause.kind() == ErrorKind::Unavailable) else {
                        return Err(error);
                    };
                    if !std::mem::replace(&mut is_failing, true) {
                        notify(format!("warning: {}; retrying until interrupted", one_line(&error_chain(cause))));
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Checks for new findings, but only if a hunt has changed or `IDLE_PASS_INTERVAL` has elapsed since the last
    /// check.
    ///
    /// This reduces the load on the leader.
    async fn pass_if_changed(
        &mut self,
        last_check: &mut Option<(Vec<v1::Hunt>, Instant)>,
    ) -> Result<Option<ReadSummary>> {
        let hunts = self.args.filter.hunts(self.cluster).await?;
        if last_check.as_ref().is_some_and(|(before, at)| *before == hunts && at.elapsed() < IDLE_PASS_INTERVAL) {
            return Ok(None);
        }
        let summary = self.pass().await?;
        *last_check = Some((hunts, Instant::now()));
        Ok(Some(summary))
    }

    async fn pass(&mut self) -> Result<ReadSummary> {
        self.printer.refresh(self.cluster).await?;
        // A kept finding is never new.
        let filter = Filter {
            since: self.cursor.since(),
            kept: false,
            outlines: self.outlines.take(),
            ..self.args.filter.for_reading(self.printer.policy())
        };
        let (chains, triage_cursor) = (self.printer.triage().chains(), self.printer.triage_cursor());
        let last =
            self.last_pass.get_or_insert_with(|| LastPass::with_chains(chains.clone(), triage_cursor.to_owned()));
        let mut unseen = UnseenReader::start(&self.reader, &filter, last).await?;
        while let Some(batch) = unseen.next(&mut self.reader, &self.cursor).await? {
            // With outdated triage, `--open` would skip a finding that has just reopened, and never print it.
            let chains = self.printer.triage().chains();
            if batch.findings.iter().any(|row| row.lifecycle.is_some_and(|it| it != chains.lifecycle(row.id()))) {
                self.printer.refresh(self.cluster).await?;
            }
            self.print(&batch)?;
            if self.printer.has_reached_limit() {
                return Ok(unseen.stop());
            }
        }
        let summary = unseen.finish(&mut self.cursor, self.last_pass.get_or_insert_default());
        self.cursor.sync()?;
        if std::mem::take(&mut self.is_first_pass) {
            hints::print(self.cluster, &self.printer.suspect_terms()).await;
        }
        Ok(summary)
    }

    /// Prints a batch of findings, and then records them as printed. In this order, a crash can cause duplicates but
    /// cannot lose a finding.
    fn print(&mut self, batch: &UnseenBatch) -> Result<()> {
        let rows = self.printer.select(&batch.findings, batch.presence);
        self.printer.print(&rows, Standing { presence: batch.presence, ..Standing::default() }, self.out)?;
        self.out.flush()?;
        let printed: HashSet<_> = rows.iter().map(Finding::id).collect();
        let unseen = batch.findings.iter().zip(&batch.cursor_ids);
        let ids: Vec<_> = unseen.filter(|(row, _)| printed.contains(&row.id())).map(|(_, id)| *id).collect();
        let object = batch.object.filter(|_| !self.printer.has_reached_limit());
        Ok(self.cursor.record(&ids, object)?)
    }
}
