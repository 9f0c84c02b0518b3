//! Reduces the dataset values of a file and its members to one digest for each variable.

use std::collections::BTreeSet;

use corpus::ValueDigests;
use engine::EnrichmentVars;
use rules::DatasetVariable;
use types::Digest;

use crate::job::answers::Flaws;

/// The outcome of looking up a file and its archive members.
#[derive(Clone, Debug)]
pub struct FileValues {
    /// The content that was looked up. `None` if the values hold for any content.
    pub sha256: Option<Digest>,
    /// Whether the values cover the file's members, if it has any.
    pub has_members: bool,
    pub digests: ValueDigests,
    pub flaws: Flaws,
}

impl FileValues {
    pub const WITHOUT_DATASETS: Self =
        Self { sha256: None, has_members: true, digests: ValueDigests::DEFAULT, flaws: Flaws::NONE };

    /// Adds the values of a `member`, or of the file itself. The order of the calls does not matter.
    pub fn add(&mut self, member: Option<&Digest>, vars: &EnrichmentVars, flaws: Flaws) {
        self.flaws.add(flaws);
        for variable in DatasetVariable::ALL {
            let value = encode(vars, variable);
            // A value that is too large gives the file another outcome than a missing one.
            if value.is_empty() && !flaws.is_too_large {
                continue;
            }
            let member = member.map_or(&[][..], |sha256| sha256.as_bytes());
            let digest = Digest::of_parts([member, &value[..], &[u8::from(flaws.is_too_large)][..]]);
            let start = digest.as_bytes().first_chunk().expect("a digest has 32 bytes");
            let sum = &mut self.digests.0[column(variable)];
            *sum = sum.wrapping_add(u64::from_le_bytes(*start));
        }
    }

    /// Returns whether `known_bad` is certainly false for the file and all its members.
    pub fn is_unlisted(&self) -> bool {
        self.has_members && !self.flaws.lacks_values() && self.digests.0[column(DatasetVariable::KnownBad)] == 0
    }
}

/// Returns the position of a variable in [`ValueDigests`].
pub(super) fn column(variable: DatasetVariable) -> usize {
    match variable {
        DatasetVariable::KnownGood => 0,
        DatasetVariable::KnownBad => 1,
        DatasetVariable::Package => 2,
        DatasetVariable::PackageVersion => 3,
        DatasetVariable::Prevalence => 4,
    }
}

/// Returns `digests` with the default for everything but `variables`.
pub(super) fn select(digests: ValueDigests, variables: &BTreeSet<DatasetVariable>) -> ValueDigests {
    let mut selected = ValueDigests::DEFAULT;
    for column in variables.iter().copied().map(column) {
        selected.0[column] = digests.0[column];
    }
    selected
}

/// Returns the bytes of a variable's value. They are empty only for the default.
fn encode(vars: &EnrichmentVars, variable: DatasetVariable) -> Vec<u8> {
    match variable {
        DatasetVariable::KnownGood if vars.known_good => vec![1],
        DatasetVariable::KnownBad if vars.known_bad => vec![1],
        DatasetVariable::Prevalence if vars.prevalence != 0 => vars.prevalence.to_le_bytes().to_vec(),
        DatasetVariable::KnownGood | DatasetVariable::KnownBad | DatasetVariable::Prevalence => Vec::new(),
        DatasetVariable::Package => vars.package().as_bytes().to_vec(),
        DatasetVariable::PackageVersion => vars.package_version().as_bytes().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(parts: &[(Option<&[u8]>, &EnrichmentVars)]) -> [u64; 5] {
        let mut values = FileValues::WITHOUT_DATASETS;
        for (member, vars) in parts {
            values.add(member.map(Digest::of).as_ref(), vars, Flaws::NONE);
        }
        values.digests.0
    }

    #[test]
    fn digests_are_stable() {
        let vars = EnrichmentVars::new(true, "coreutils", "9.1", 7).with_known_bad(true);
        let expected = [
            0x5da3_bfd4_d88f_27f5,
            0x5da3_bfd4_d88f_27f5,
            0x53e5_ed57_ff7c_2fd1,
            0x4439_1178_a067_f686,
            0x6f2a_ae80_6a1a_f942,
        ];
        assert_eq!(digests(&[(None, &vars), (Some(b"member"), &vars)]), expected);
    }

    #[test]
    fn digest_depends_on_which_part_has_a_value_but_not_on_their_order() {
        let good = EnrichmentVars::new(true, "", "", 0);
        let first = (Some(&b"first"[..]), &good);
        let second = (Some(&b"second"[..]), &good);
        assert_eq!(digests(&[first, second]), digests(&[second, first, (None, &EnrichmentVars::default())]));
        let distinct = BTreeSet::from([digests(&[]), digests(&[first]), digests(&[second]), digests(&[(None, &good)])]);
        assert_eq!(distinct.len(), 4);
        assert_eq!(digests(&[first])[1..], [0; 4]);
    }
}
