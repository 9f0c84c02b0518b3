//! Evaluates unit preconditions against one file.

use std::{cell::OnceCell, sync::LazyLock};

use memchr::memmem;
use rules::{Literal, Precondition, Test, TextVariable, Value};
use types::FileKind;

use crate::{
    TextVariables,
    bit_set::BitSet,
    find::Finder,
    hashes::FileHashes,
    integers,
    pe::{self, Imphash},
    signer,
};

/// A file and the cached results of evaluating preconditions against it.
pub(crate) struct Evaluation<'l> {
    pub(crate) literals: &'l [Literal],
    /// For each literal, whether the multi-literal filter has already searched for it. If so, `found` has the result.
    pub(crate) in_filter: &'l [bool],
    pub(crate) found: &'l BitSet,
    pub(crate) file: &'l [u8],
    pub(crate) texts: TextVariables<'l>,
    /// The literals that have been searched for individually in this file. Each literal that was found is also in
    /// `present`.
    pub(crate) probed: &'l mut BitSet,
    pub(crate) present: &'l mut BitSet,
    /// See [`FileSample::single_searches`](crate::stats::FileSample::single_searches).
    pub(crate) single_searches: &'l mut Vec<(u32, usize)>,
    pub(crate) finder: Finder,
    pub(crate) hashes: &'l FileHashes<'l>,
    pub(crate) pe: PeFacts<'l>,
}

/// Properties of a PE file, each computed on first use.
#[derive(Default)]
pub(crate) struct PeFacts<'l> {
    imphash: OnceCell<Imphash>,
    /// Names of exported functions.
    exports: OnceCell<Vec<&'l [u8]>>,
    overlay: OnceCell<Option<(usize, usize)>>,
    /// See [`signer::names`].
    signer_names: OnceCell<Option<Vec<u8>>>,
    /// The earliest offset at which version information may start.
    version: OnceCell<Option<usize>>,
}

impl Evaluation<'_> {
    /// Returns `false` if the file certainly does not satisfy `precondition`.
    pub(crate) fn may_hold(&mut self, precondition: &Precondition) -> bool {
        self.without_searching(precondition).unwrap_or_else(|| self.by_searching(precondition))
    }

    /// Evaluates a precondition by searching the file, after [`Self::without_searching`] was inconclusive. Skips
    /// operands that cannot change the result, because each search is a pass over the file.
    fn by_searching(&mut self, precondition: &Precondition) -> bool {
        match precondition {
            Precondition::Contains(literal) => self.contains(*literal),
            Precondition::Pieces(pieces) => self.finder.contains_pieces(pieces, self.file),
            Precondition::VersionInfo(literal) => self.is_in_version(*literal),
            Precondition::FileHash(hash) => self.hashes.get(hash.kind()) == **hash,
            Precondition::All(all) => all.iter().all(|operand| self.may_hold(operand)),
            Precondition::AtLeast(count, all) => {
                let (mut missing, mut open) = (*count, Vec::new());
                for operand in all {
                    match self.without_searching(operand) {
                        Some(holds) => missing = missing.saturating_sub(holds.into()),
                        None => open.push(operand),
                    }
                }
                missing == 0 || at_least(missing, &open, |operand| self.by_searching(operand))
            }
            // These never need a search.
            Precondition::Always
            | Precondition::Never
            | Precondition::At(..)
            | Precondition::Test(_)
            | Precondition::FileType(_)
            | Precondition::Imphash(_)
            | Precondition::Exports(_)
            | Precondition::SignerName(_)
            | Precondition::Text(..) => self.without_searching(precondition) != Some(false),
        }
    }

    /// Evaluates `precondition` using only the multi-literal filter's results and the file's headers. Returns `None` if
    /// further searches are needed.
    fn without_searching(&self, precondition: &Precondition) -> Option<bool> {
        Some(match precondition {
            Precondition::Always => true,
            Precondition::Never => false,
            Precondition::Contains(literal) => self.is_known_present(*literal)?,
            Precondition::Pieces(_) | Precondition::VersionInfo(_) | Precondition::FileHash(_) => return None,
            Precondition::At(at, literal) => self.matches_at(at, *literal, self.file),
            Precondition::Test(test) => self.test(test, self.file),
            Precondition::FileType(constraint) => constraint.allows(FileKind::detect(self.file)),
            Precondition::Imphash(wanted) => match self.pe.imphash.get_or_init(|| pe::imphash(self.file)) {
                Imphash::Undefined => false,
                Imphash::Known(imphash) => imphash == wanted,
                Imphash::Unknown => true,
            },
            Precondition::Exports(name) => {
                let (name, exports) =
                    (&self.literals[*name as usize], self.pe.exports.get_or_init(|| pe::exports(self.file)));
                exports.iter().any(|export| export.len() == name.len() && name.matches_at(export, 0))
            }
            Precondition::SignerName(name) => {
                let names = self.pe.signer_names.get_or_init(|| signer::names(self.file)).as_deref();
                names.is_none_or(|names| memmem::find(names, &self.literals[*name as usize].bytes).is_some())
            }
            Precondition::Text(text, precondition) => {
                let text = match text {
                    TextVariable::FileName => self.texts.file_name,
                    TextVariable::FilePath => self.texts.file_path,
                    TextVariable::Extension => self.texts.extension,
                    TextVariable::Owner => self.texts.owner,
                };
                self.text_may_hold(precondition, text)
            }
            Precondition::All(all) => self.at_least_without_searching(all.len(), all)?,
            Precondition::AtLeast(count, all) => self.at_least_without_searching(*count, all)?,
        })
    }

    fn at_least_without_searching(&self, count: usize, all: &[Precondition]) -> Option<bool> {
        let (mut certain, mut possible) = (0, all.len());
        for operand in all {
            let result = match operand {
                Precondition::Contains(literal) => self.is_known_present(*literal),
                operand => self.without_searching(operand),
            };
            certain += usize::from(result == Some(true));
            possible -= usize::from(result == Some(false));
            if certain >= count || possible < count {
                return Some(certain >= count);
            }
        }
        None
    }

    /// Returns whether the literal occurs, or `None` if it has not been searched for.
    #[inline]
    fn is_known_present(&self, literal: u32) -> Option<bool> {
        if self.in_filter[literal as usize] {
            return Some(self.found.contains(literal));
        }
        self.probed.contains(literal).then(|| self.present.contains(literal))
    }

    /// Like `may_hold`, but evaluates `precondition` against a string variable.
    fn text_may_hold(&self, precondition: &Precondition, text: &[u8]) -> bool {
        match precondition {
            Precondition::Never => false,
            Precondition::Contains(literal) => {
                let literal = &self.literals[*literal as usize];
                (0..=text.len()).any(|at| literal.matches_at(text, at))
            }
            Precondition::At(at, literal) => self.matches_at(at, *literal, text),
            Precondition::Test(test) => self.test(test, text),
            Precondition::All(all) => all.iter().all(|precondition| self.text_may_hold(precondition, text)),
            Precondition::AtLeast(count, all) => {
                at_least(*count, all, |precondition| self.text_may_hold(precondition, text))
            }
            // These are not evaluated for strings, so assume that they hold.
            Precondition::Always
            | Precondition::Pieces(_)
            | Precondition::VersionInfo(_)
            | Precondition::FileType(_)
            | Precondition::Imphash(_)
            | Precondition::Exports(_)
            | Precondition::SignerName(_)
            | Precondition::FileHash(_)
            | Precondition::Text(..) => true,
        }
    }

    /// Searches for a literal that the filter does not cover.
    fn contains(&mut self, literal: u32) -> bool {
        if self.probed.insert(literal) {
            let first = self.finder.lower_bound(&self.literals[literal as usize], self.file);
            self.single_searches.push((literal, first.unwrap_or(self.file.len())));
            if first.is_some() {
                self.present.insert(literal);
            }
        }
        self.present.contains(literal)
    }

    /// Returns whether the literal may occur in a PE file's version information. Searches only from the marker
    /// `VS_VERSION_INFO` onwards, because libyara reads nothing before it as version information.
    fn is_in_version(&mut self, literal: u32) -> bool {
        const KEY: &[u8] = b"V\0S\0_\0V\0E\0R\0S\0I\0O\0N\0_\0I\0N\0F\0O\0";
        static AS_LITERAL: LazyLock<Literal> =
            LazyLock::new(|| Literal { bytes: KEY.to_vec(), mask: vec![0xff; KEY.len()] });
        let start = *self.pe.version.get_or_init(|| self.finder.lower_bound(&AS_LITERAL, self.file));
        let literal = &self.literals[literal as usize];
        start.is_some_and(|start| self.finder.contains(literal, &self.file[start..]))
    }

    fn matches_at(&self, at: &Value, literal: u32, file: &[u8]) -> bool {
        let at = self.value(at, file).and_then(|at| usize::try_from(at).ok());
        at.is_some_and(|at| self.literals[literal as usize].matches_at(file, at))
    }

    fn test(&self, test: &Test, file: &[u8]) -> bool {
        let Test { left, comparison, right } = test;
        let (Some(left), Some(right)) = (self.value(left, file), self.value(right, file)) else { return false };
        integers::compare(left, *comparison, right)
    }

    /// Evaluates `value`. `None` is YARA's `undefined`.
    #[inline]
    fn value(&self, value: &Value, file: &[u8]) -> Option<i64> {
        // Handle the most common values inline to avoid a function call.
        if let Value::Number(number) = value {
            Some(*number)
        } else if let Value::FileSize = value {
            i64::try_from(file.len()).ok()
        } else {
            self.compute(value, file)
        }
    }

    fn compute(&self, value: &Value, file: &[u8]) -> Option<i64> {
        match value {
            Value::Number(number) => Some(*number),
            Value::FileSize => i64::try_from(file.len()).ok(),
            Value::OverlayOffset => i64::try_from(self.overlay()?.0).ok(),
            Value::OverlaySize => i64::try_from(self.overlay()?.1).ok(),
            Value::Certificates => pe::certificates(self.file),
            Value::Read { bytes, signed, big_endian, at } => {
                let at = usize::try_from(self.value(at, file)?).ok()?;
                integers::read(file.get(at..)?.get(..*bytes)?, *signed, *big_endian)
            }
            Value::Binary(operator, left, right) => {
                integers::apply(self.value(left, file)?, *operator, self.value(right, file)?)
            }
        }
    }

    fn overlay(&self) -> Option<(usize, usize)> {
        *self.pe.overlay.get_or_init(|| pe::overlay(self.file))
    }
}

fn at_least<T>(count: usize, all: &[T], mut may_hold: impl FnMut(&T) -> bool) -> bool {
    let mut found = 0;
    for (index, precondition) in all.iter().enumerate() {
        if found + (all.len() - index) < count {
            return false;
        }
        found += usize::from(may_hold(precondition));
        if found >= count {
            return true;
        }
    }
    false
}
