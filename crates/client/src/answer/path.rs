//! Answers for a path, including one at which no corpus has stored a file.

use corpus::{display_key, parse_key};
use futures::future::BoxFuture;
use protocol::v1;
use types::{Cause, MEMBER_SEPARATOR, Name, Timestamp, lifecycle::EndReason};

use super::{
    FileAnswer, FileResult,
    combine::change_patterns,
    explain::{Subject, TIMEOUT},
};
use crate::{
    Cluster, Error, Result,
    coverage::{Coverage, Gap, GapKind},
    look_up::{FilePlace, LookUpOptions},
    text::error_chain,
    unreadable,
};

/// The answer for a path.
#[derive(Clone, Debug)]
pub struct PathAnswer {
    /// The file or member at the path in each corpus that has or had one. Existing ones come first.
    pub places: Vec<FilePlace>,
    pub answer: FileAnswer,
}

impl Cluster {
    /// Returns the answer for an absolute path or a URL, which may have the escapes with which paths are displayed. It
    /// may continue with `!/` and the name of a member.
    pub fn answer_path<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<PathAnswer>> {
        Box::pin(async move {
            let corpora = self.explain_path(path).await?;
            Box::pin(self.answer_in(&corpora)).await
        })
    }

    async fn answer_in(&self, corpora: &[v1::ExplainedPath]) -> Result<PathAnswer> {
        let mut places = Vec::new();
        let mut absences = Vec::new();
        for facts in corpora {
            match Box::pin(self.find_in(facts)).await? {
                (Some(place), _) => places.push(place),
                (None, gaps) => absences.push(Box::pin(self.explain_absence(facts, &gaps)).await?),
            }
        }
        if places.is_empty() {
            let mut answer = worst_absence(absences);
            if corpora.is_empty() {
                // The path may be in a corpus that was deleted.
                let gaps = Coverage::from(self.deleted_corpus_gaps(&[]).await?);
                answer.reason = gaps.summarize(answer.reason, None);
            }
            return Ok(PathAnswer { places, answer });
        }
        places.sort_by_key(|place| place.gone);
        let subject = Subject { places: &places, total: places.len() as u64, is_whole: true, is_path: true };
        let answer = self.explain(&[subject], true).await.remove(0);
        Ok(PathAnswer { places, answer })
    }

    /// Returns the answer for the `text` of a look-up by path, if it is an absolute path or a URL that the look-up has
    /// not `found`. `corpora` are those that the look-up selected.
    pub fn answer_absence<'a>(
        &'a self,
        text: &'a str,
        corpora: &'a [Name],
        found: &'a [FilePlace],
    ) -> BoxFuture<'a, Option<FileAnswer>> {
        Box::pin(async move {
            let path = text.trim();
            let directory = format!("{}/", path.trim_end_matches('/'));
            let is_found = found.iter().any(|place| place.full_path() == path || place.path.starts_with(&directory));
            if is_found || (!path.starts_with('/') && !path.contains("://")) {
                return None;
            }
            match Box::pin(self.answer_unlisted(path, corpora, !found.is_empty())).await {
                Ok(answer) => answer,
                Err(error) => Some(FileAnswer::without_places(&error_chain(&error))),
            }
        })
    }

    async fn answer_unlisted(&self, path: &str, selected: &[Name], has_others: bool) -> Result<Option<FileAnswer>> {
        let mut corpora = self.explain_path(path).await?;
        let is_in_a_corpus = !corpora.is_empty();
        corpora.retain(|facts| selected.is_empty() || selected.iter().any(|name| name.as_str() == facts.corpus));
        // The look-up says nothing about other corpora, and a text that found files may be only a part of their paths.
        if corpora.is_empty() && (is_in_a_corpus || has_others) {
            return Ok(None);
        }
        let PathAnswer { answer, .. } = Box::pin(self.answer_in(&corpora)).await?;
        if has_others && answer.result == FileResult::Unknown {
            return Ok(None);
        }
        Ok(Some(answer))
    }

    /// Like [`absence`], but a member that is not recorded takes the reason why its archive is not fully scanned.
    async fn explain_absence(&self, facts: &v1::ExplainedPath, gaps: &Coverage) -> Result<FileAnswer> {
        let path = display_key(&facts.path);
        if let Some((archive, _)) = path.split_once(MEMBER_SEPARATOR)
            && let (Some(place), _) = Box::pin(self.find_file(&corpus_of(facts)?, archive)).await?
        {
            let subject = Subject { places: &[place], total: 1, is_whole: true, is_path: true };
            let FileAnswer { result, reason, remedy, causes, .. } = self.explain(&[subject], true).await.remove(0);
            if result == FileResult::Pending || !causes.is_empty() {
                let own_result = if causes.is_empty() { FileResult::Pending } else { FileResult::Incomplete };
                let reason = format!("no such member is recorded, and the archive is {result}: {reason}");
                return Ok(FileAnswer { causes, ..FileAnswer::new(own_result, reason, remedy) });
            }
        }
        Ok(absence(facts, gaps))
    }

    async fn explain_path(&self, path: &str) -> Result<Vec<v1::ExplainedPath>> {
        let request =
            v1::ExplainRequest { tenant: self.tenant().to_string(), places: Vec::new(), path: normalize(path) };
        Ok(self.call("explain the path", TIMEOUT, request).await?.corpora)
    }

    /// Returns the file or member at a path in one corpus, and the gaps of the look-up.
    async fn find_in(&self, facts: &v1::ExplainedPath) -> Result<(Option<FilePlace>, Coverage)> {
        let corpus = corpus_of(facts)?;
        let path = display_key(&facts.path);
        let (place, gaps) = self.find_file(&corpus, &path).await?;
        if place.is_some() || !path.contains(MEMBER_SEPARATOR) {
            return Ok((place, gaps));
        }
        let options = LookUpOptions { corpora: vec![corpus], is_bounded: true, ..LookUpOptions::default() };
        let report = self.look_up_path(&path, true, &options).await?;
        Ok((report.places.into_iter().find(|place| place.full_path() == path), report.gaps))
    }
}

/// Removes the escapes from a path, and the empty and `.` components from that of a file in a directory.
fn normalize(path: &str) -> Vec<u8> {
    if !path.starts_with('/') {
        return parse_key(path);
    }
    let (file, member) = path.split_at(path.find(MEMBER_SEPARATOR).unwrap_or(path.len()));
    let names: Vec<_> = file.split('/').filter(|name| !name.is_empty() && *name != ".").collect();
    parse_key(&format!("/{}{member}", names.join("/")))
}

fn corpus_of(facts: &v1::ExplainedPath) -> Result<Name> {
    Name::new(&facts.corpus).map_err(|error| Error::InvalidInput(error.to_string()))
}

fn worst_absence(absences: Vec<FileAnswer>) -> FileAnswer {
    absences.into_iter().min_by_key(|answer| answer.result).unwrap_or_else(|| {
        let remedy = "add its directory or bucket with `dragnet corpus add`, or find a part of a path with \
                      `dragnet lookup --path TEXT`";
        excluded("the path is outside every corpus".to_owned(), Some(remedy.to_owned()))
    })
}

/// Returns the reason why a corpus has no file at a path.
pub(super) fn absence(facts: &v1::ExplainedPath, gaps: &Coverage) -> FileAnswer {
    let corpus = facts.corpus.as_str();
    let own_gaps: Vec<&Gap> =
        gaps.iter().filter(|gap| gap.corpus.as_deref().is_none_or(|name| name == corpus)).collect();
    let find = |kinds: &[GapKind]| own_gaps.iter().copied().find(|gap| kinds.contains(&gap.kind));
    let of_gap = |result, intro: &str, gap: &Gap| {
        FileAnswer::new(result, format!("{intro}: {}", gap.message), gap.action.clone())
    };
    let path = display_key(&facts.path);
    // Patterns apply to stored files, so they say nothing about the path of a member.
    let archive = path.split_once(MEMBER_SEPARATOR).map(|(archive, _)| archive);

    if !facts.exclusion.is_empty() && archive.is_none() {
        return excluded(
            format!("corpus {corpus} never scans this path: {}", describe_exclusion(facts)),
            Some(change_patterns(corpus)),
        );
    }
    if let Some(entry) = &facts.unreadable {
        let remedy = unreadable::remedy(&entry.reason).to_owned();
        let mut answer = FileAnswer::new(FileResult::Incomplete, describe_unreadable(entry, corpus), Some(remedy));
        answer.causes.push(Cause::Unreadable.to_string());
        return answer;
    }
    if let Some(gap) = find(&[GapKind::Suspended, GapKind::ListingFailed, GapKind::Unlisted, GapKind::QueuedEvents]) {
        return of_gap(FileResult::Pending, "no listing has found the file yet", gap);
    }
    if let Some(gap) = find(&[GapKind::NotSearched, GapKind::Unfinished]) {
        return of_gap(FileResult::Unknown, "the look-up did not cover all files", gap);
    }
    if facts.has_unnamed_entries
        && let Some(gap) = find(&[GapKind::UnreadableEntries])
    {
        return of_gap(FileResult::Incomplete, "the path may be among those that the last listing could not read", gap);
    }
    if archive.is_some() {
        let reason = format!("corpus {corpus} has recorded no archive member with this path");
        let remedy = "ask for the archive's own path, which has its result and its members";
        return FileAnswer::new(FileResult::Unknown, reason, Some(remedy.to_owned()));
    }
    let mut reason = format!("the last listing of corpus {corpus} found no regular file at this path");
    for kind in [GapKind::Symlinks, GapKind::SpecialFiles, GapKind::Empty] {
        if let Some(gap) = find(&[kind]) {
            reason += &format!("; {}", gap.message);
        }
    }
    let remedy =
        format!("check the path, or wait for the next listing if the file is new; see `dragnet corpus show {corpus}`");
    FileAnswer::new(FileResult::Unknown, reason, Some(remedy))
}

/// Corrects the answer for a path whose stored file may not be the one that is there now.
pub(super) fn add_staleness(answer: &mut FileAnswer, place: &FilePlace, facts: &v1::ExplainedPath) {
    let corpus = &place.corpus;
    let is_settled = matches!(answer.result, FileResult::Clean | FileResult::Dismissed);
    if let Some(entry) = &facts.unreadable
        && answer.result != FileResult::Incomplete
    {
        answer.reason += &format!("; changes go unnoticed, because {}", describe_unreadable(entry, corpus));
        answer.remedy = Some(unreadable::remedy(&entry.reason).to_owned());
        answer.causes.push(Cause::Unreadable.to_string());
        answer.result = answer.result.min(FileResult::Incomplete);
        return;
    }
    if !is_settled {
        return;
    }
    let is_replaced = matches!(place.gone_reason, Some(EndReason::Replaced | EndReason::Touched));
    if place.gone && !facts.exclusion.is_empty() {
        answer.result = FileResult::Excluded;
        answer.reason = format!("corpus {corpus} no longer scans this path: {}", describe_exclusion(facts));
        answer.remedy = Some(change_patterns(corpus));
    // A member that is no longer in its archive will have no new version.
    } else if is_replaced && place.member.is_empty() {
        answer.result = FileResult::Pending;
        "the file has changed, and its new version is not stored yet".clone_into(&mut answer.reason);
    } else if !facts.listing_error.is_empty() {
        answer.result = FileResult::Pending;
        answer.reason += &format!("; changes go unnoticed, because the last listing failed: {}", facts.listing_error);
        answer.remedy = Some(format!("fix the error that `dragnet corpus show {corpus}` reports"));
    } else if facts.has_unnamed_entries {
        answer.reason += "; changes may go unnoticed, because the last listing could not read some unnamed entries";
        answer.remedy = Some(format!("let the workers read the entries that `dragnet corpus show {corpus}` counts"));
    } else {
        answer.listed_at = facts.listed_at_ms.map(Timestamp);
    }
}

/// Returns the reason why a corpus never scans a path. The leader words it for verdicts, whose callers send keys.
fn describe_exclusion(facts: &v1::ExplainedPath) -> String {
    facts.exclusion.replace("the key", "the path")
}

fn describe_unreadable(entry: &v1::UnreadablePath, corpus: &str) -> String {
    let name = match (entry.is_directory, entry.key.is_empty()) {
        (true, true) => "the root".to_owned(),
        (true, false) => format!("the directory {}", display_key(&entry.key)),
        (false, _) => format!("the file {}", display_key(&entry.key)),
    };
    format!("{name} of corpus {corpus} could not be read: {}", entry.reason)
}

fn excluded(reason: String, remedy: Option<String>) -> FileAnswer {
    FileAnswer { causes: vec![Cause::Excluded.to_string()], ..FileAnswer::new(FileResult::Excluded, reason, remedy) }
}
