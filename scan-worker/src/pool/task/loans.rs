//! Files of a task that another worker scans.
//!
//! They stay in the task, behind all its other files. Whoever comes first has them: the borrower's answers, or a scanner here that has nothing
//! else to do. So a task never waits for a borrower, and no file is answered twice.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
};

use scanner::wire::Hit;
use serde::{Deserialize, Serialize};
use types::{Digest, FileOrdinal};

use super::{Batch, FileAnswer, FileFate, PassState, Program, Share, Task, Todo};

#[derive(Debug)]
pub(super) struct Loan {
    number: u64,
    pub(super) pass: usize,
    /// Of the pass when the files were lent; hits name their part by it.
    shares: Arc<[Share]>,
    /// Neither answered nor begun here; never empty.
    pub(super) files: VecDeque<FileOrdinal>,
    /// The borrower has no answer about them.
    is_returned: bool,
}

/// Files for a borrower, and what to scan them with.
#[derive(Debug)]
pub struct Lent {
    pub task: Arc<Task>,
    /// To be named with the answers.
    pub loan: u64,
    pub program: Arc<Program>,
    pub files: Vec<FileOrdinal>,
}

/// A file about which each rule of the loan has an answer.
#[derive(Debug, Serialize, Deserialize)]
pub struct BorrowedAnswer {
    pub file: FileOrdinal,
    pub sha256: Option<Digest>,
    /// They name their part by its place in [`Lent::program`].
    pub hits: Vec<Hit>,
}

impl Task {
    /// The work in files that are neither begun nor lent, as bytes of scanning.
    pub(in crate::pool) fn spare_weight(&self) -> u64 {
        let state = self.lock();
        let files = state.todo.iter().filter_map(|todo| match todo {
            Todo::Files { files, .. } => Some(files),
            Todo::Alone { .. } => None,
        });
        files.flatten().map(|file| self.files.weight(*file)).fold(0, u64::saturating_add)
    }

    /// Lends the files that would be scanned last, until they have `weight` or their pass has no more.
    pub(in crate::pool) fn lend(self: &Arc<Self>, loan: u64, weight: u64) -> Option<Lent> {
        let mut state = self.lock();
        let Todo::Files { pass, files: todo } = state.todo.back_mut()? else { return None };
        let (pass, mut files, mut taken) = (*pass, VecDeque::new(), 0_u64);
        while taken < weight
            && let Some(file) = todo.pop_back()
        {
            taken = taken.saturating_add(self.files.weight(file));
            files.push_front(file);
        }
        if todo.is_empty() {
            state.todo.pop_back();
        }
        if files.is_empty() {
            return None;
        }
        let PassState { shares, program, .. } = &state.passes[pass];
        let (shares, program) = (Arc::clone(shares), Arc::clone(program));
        let lent = Lent { task: Arc::clone(self), loan, program, files: files.iter().copied().collect() };
        state.loans.push(Loan { number: loan, pass, shares, files, is_returned: false });
        Some(lent)
    }

    /// Takes a borrower's answers about files that are still lent to it. Returns how many those were.
    pub(in crate::pool) fn repay(&self, loan: u64, answers: Vec<BorrowedAnswer>) -> usize {
        let mut state = self.lock();
        let Some(place) = state.loans.iter().position(|lent| lent.number == loan) else { return 0 };
        let mut loan = state.loans.remove(place);
        let mut open: BTreeSet<_> = loan.files.iter().copied().collect();
        let answers: Vec<_> = answers.into_iter().filter(|answer| open.remove(&answer.file)).collect();
        let (count, shares) = (answers.len(), Arc::clone(&loan.shares));
        (loan.files, loan.is_returned) = (open.into_iter().collect(), true);
        if !loan.files.is_empty() {
            state.loans.insert(place, loan);
        }
        for BorrowedAnswer { file, sha256, hits } in answers {
            let fate = FileFate::Scanned { bytes: self.files.size(file), sha256, hits, unanswered: Vec::new() };
            state.keep(FileAnswer { file, shares: Arc::clone(&shares), fate }, &self.parts);
        }
        self.finish_if_done(&mut state);
        count
    }

    /// Lent files for a scanner here: first what came back without an answer, then the oldest loan, whose borrower is most likely gone.
    pub(in crate::pool) fn take_lent_batch(self: &Arc<Self>, weight: u64) -> Option<Batch> {
        let mut state = self.lock();
        let place = state.loans.iter().position(|loan| loan.is_returned).unwrap_or(0);
        let loan = state.loans.get_mut(place)?;
        let (pass, files) = (loan.pass, self.take_files(&mut loan.files, weight));
        if loan.files.is_empty() {
            state.loans.remove(place);
        }
        Some(self.hand_out(&mut state, pass, files, false))
    }
}
