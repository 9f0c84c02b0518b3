//! `dragnet scan --on-cluster`: scans files on demand on a worker, with the cluster's rulesets.

use std::{
    fs, io,
    os::unix::{ffi::OsStrExt as _, fs::FileExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use ::client::{
    names,
    scan::{FileScan, MAX_UPLOAD_BYTES},
};
use anyhow::{Context as _, Result, bail};
use local_scan::ListingTotals;
use protocol::{
    client,
    v1::{self, scan_file_wish::File as Named},
};
use rustix::fs::{MemfdFlags, memfd_create};
use scanner::{content, driver::WatchedFile};
use tonic::Code;
use types::{Cause, Digest};

use super::{Args, CHANGED, Context, Reporter, buckets::ObjectUrl, escaped};
use crate::{render::plural, report::UsageError, signals::Interrupt};

const FILE_SCHEME: &[u8] = b"file://";

pub(super) async fn run(args: &Args, ctx: &mut Context) -> Result<()> {
    let (rulesets, stored) = (&args.rulesets, args.stored);
    let limits = args.archives.limits();
    if stored && args.archives.is_set() {
        let text = "the files of a corpus use its archive settings; change them with `dragnet corpus set`";
        return Err(UsageError(text.to_owned()).into());
    }
    let passwords = args.archives.upload_passwords()?;
    // Keep directories regardless of `--include` and `--exclude`, so that they are rejected with an error below.
    let is_selected = |target: &&PathBuf| target.is_dir() || args.selection.has_file(target);
    let targets: Vec<_> = args.targets.iter().filter(is_selected).collect();
    for ruleset in rulesets {
        names::ensure_exists(&ctx.cluster, Some(ruleset), None).await?;
    }
    let names = targets
        .iter()
        .map(|target| if stored { stored_file(target).map(Some) } else { check_uploadable(target).map(|()| None) });
    let names = names.collect::<Result<Vec<_>>>()?; // validate all names before scanning any file
    let (mut reporter, mut listed) =
        (Reporter::new(&mut ctx.out, args), ListingTotals { is_complete: true, ..ListingTotals::default() });
    reporter.receipt.not_listed.filtered = (args.targets.len() - targets.len()) as u64;
    let interrupt = Interrupt::listen()?;
    let mut interrupted = None;
    let mut rejected = 0;
    // The numbers of files that were scanned with archives on and off.
    let (mut archives_on, mut archives_off) = (0, 0);
    for (path, name) in targets.iter().zip(names) {
        listed.files += 1;
        let (file, upload) = match name.map_or_else(|| open_upload(path), |name| Ok((name, None))) {
            Ok(opened) => opened,
            Err(error) => {
                rejected += 1;
                reporter.file(path, FileScan::failed(Cause::Unreadable, error.to_string()))?;
                reporter.tick(listed)?;
                continue;
            }
        };
        let content = upload.as_ref().map(|it| (Arc::clone(&it.file), it.opened.len()));
        let upload_bytes = content.as_ref().map(|(_, bytes)| *bytes);
        let parameters = v1::ScanFileWish {
            tenant: ctx.cluster.tenant().to_string(),
            rulesets: rulesets.iter().map(ToString::to_string).collect(),
            file: Some(file),
            archives: (!stored).then(|| limits.into()),
            store_in: String::new(),
            passwords: passwords.clone(),
        };
        let response = tokio::select! {
            response = ctx.cluster.scan_file(parameters, content) => response,
            signal = interrupt.recv() => {
                interrupted = Some(signal);
                reporter.tick(ListingTotals { files: targets.len() as u64, ..listed })?;
                break;
            }
        };
        match response {
            Ok(response) => {
                listed.bytes += response.bytes;
                reporter.unset_variables(response.unset_variables.clone(), &::client::scan::unset_reason(&response));
                *(if response.archives_enabled { &mut archives_on } else { &mut archives_off }) += 1;
                let mut scan = FileScan::from_response(&response, ctx.cluster.tenant().to_string())?;
                // The response is ordered by ruleset, but a member's findings are printed together.
                scan.findings.sort_by(|a, b| a.member.cmp(&b.member));
                scan.failures
                    .extend(upload.filter(WatchedFile::has_changed).map(|_| (Cause::Changed, CHANGED.to_owned())));
                reporter.file(path, scan)?;
            }
            Err(error) => {
                let Some(outcome) = rejection_outcome(&error, upload_bytes) else {
                    return Err(error).with_context(|| format!("failed to scan {} on the cluster", path.display()));
                };
                rejected += 1;
                reporter.file(path, FileScan::failed(outcome, error.to_string()))?;
            }
        }
        reporter.tick(listed)?;
    }
    reporter.receipt.archives.enabled = archives_on > 0 || (archives_off == 0 && limits.is_some());
    if archives_off > 0 && limits.is_some() {
        let reason = if stored { "their corpus has archives off" } else { "the cluster runs an older release" };
        let message = format!("archives were not opened in {}: {reason}", plural(archives_off, "file"));
        reporter.warn("archives_off", None, &message);
    }
    reporter.finish("to scan new files as they arrive: dragnet corpus add", interrupted)?;
    if rejected > 0 {
        bail!("{} could not be scanned", plural(rejected, "file"));
    }
    Ok(())
}

/// Returns the outcome for a file that the cluster rejected, or `None` if the error affects all files.
///
/// `upload_bytes` is the upload's size, or `None` if the file was already in a corpus.
fn rejection_outcome(error: &client::Error, upload_bytes: Option<u64>) -> Option<Cause> {
    let client::Error::Rejected(status) = error else { return None };
    match (status.code(), upload_bytes) {
        // The ruleset names were validated before the first scan, so `NotFound` must refer to the file.
        (Code::NotFound, None) => Some(Cause::NotFound),
        (Code::InvalidArgument, Some(bytes)) if bytes > MAX_UPLOAD_BYTES => Some(Cause::TooLarge),
        // The upload ended early.
        (Code::InvalidArgument, Some(_)) => Some(Cause::Unreadable),
        _ => None,
    }
}

fn check_uploadable(path: &Path) -> Result<()> {
    if ObjectUrl::parse(path).is_some() {
        bail!("cannot upload {}; omit --on-cluster, or add --stored if the object is in a corpus", escaped(path));
    }
    // Check before opening, because opening a FIFO blocks until it has a writer.
    let metadata = fs::metadata(path).with_context(|| format!("cannot read {}", path.display()))?;
    if metadata.is_dir() {
        let text = format!("{} is a directory; to scan it on the cluster, use dragnet corpus add", path.display());
        return Err(UsageError(text).into());
    }
    if !metadata.is_file() {
        bail!("{} is a pipe or a device; save its content to a file and scan that", path.display());
    }
    Ok(())
}

fn open_upload(path: &Path) -> io::Result<(Named, Option<WatchedFile>)> {
    let mut file = corpus::atime::open(path)?;
    let bytes = file.metadata()?.len();
    // The size is sent before the content, so it must be exact.
    if content::has_wrong_size(&file, bytes)? {
        let mut buffer = engine::ReadBuffer::default();
        let all = content::read_to_end(&file, bytes, &mut buffer)?;
        file = memfd_create("dragnet-content", MemfdFlags::CLOEXEC)?.into();
        file.write_all_at(all, 0)?;
    }
    let upload = WatchedFile::new(file)?;
    // Do not resolve links, so that rules see the name that the user typed, as in a local scan.
    let absolute = std::path::absolute(path)?;
    let sent = v1::SentFile { path: absolute.as_os_str().as_bytes().to_vec(), bytes: upload.opened.len() };
    Ok((Named::Sent(sent), Some(upload)))
}

fn stored_file(name: &Path) -> Result<Named> {
    if let Some(sha256) = name.to_str().and_then(|name| name.to_ascii_lowercase().parse::<Digest>().ok()) {
        return Ok(Named::StoredSha256(sha256.as_bytes().to_vec()));
    }
    let bytes = name.as_os_str().as_bytes();
    if let Some((scheme, rest)) = bytes.split_at_checked(FILE_SCHEME.len())
        && scheme.eq_ignore_ascii_case(FILE_SCHEME)
    {
        let path = rest.strip_prefix(b"localhost").unwrap_or(rest);
        if !path.starts_with(b"/") {
            return Err(
                UsageError(format!("{} has no absolute path; use file:///absolute/path", name.display())).into()
            );
        }
        // Do not use a URL parser. It would truncate the path at `#` or `?`, and so select a different file.
        return Ok(Named::StoredPath(percent_encoding::percent_decode(path).collect()));
    }
    if !bytes.starts_with(b"/") && !bytes.windows(3).any(|part| part == b"://") {
        let text = format!("{}: specify a file of a corpus by its absolute path, URL or SHA-256", name.display());
        return Err(UsageError(text).into());
    }
    Ok(Named::StoredPath(bytes.to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_worker_is_not_the_outcome_of_a_file() {
        let error = client::Error::Rejected(Box::new(tonic::Status::failed_precondition("no worker started")));
        assert_eq!([None, Some(1)].map(|bytes| rejection_outcome(&error, bytes)), [None, None]);
    }
}
