//! Saves compile time by combining rule units into groups that share one program.
//!
//! Compiling a group takes only slightly longer than compiling one unit. Units that pass the prefilter together often
//! do so again, so the ungrouped units that pass for one file become a new group.

use std::{cell::RefCell, collections::HashMap, rc::Rc};

/// Number of times that a unit may cause unneeded units of its group to run. After that, it leaves the group and gets
/// its own program.
const MAX_WASTED_RUNS: u32 = 4;

/// Units that run in one program.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Group {
    /// All units in the program, in ascending order.
    pub(crate) units: Rc<[usize]>,
    /// The units whose hits are reported, in ascending order.
    pub(crate) wanted: Vec<usize>,
}

impl Group {
    pub(crate) fn new(units: &[usize]) -> Self {
        Self { units: units.into(), wanted: units.to_vec() }
    }
}

/// The group of each unit.
#[derive(Debug, Default)]
pub(crate) struct Groups(RefCell<HashMap<usize, Member>>);

#[derive(Debug)]
struct Member {
    /// All units in this unit's group, in ascending order. Includes the unit itself.
    group: Rc<[usize]>,
    wasted_runs: u32,
}

impl Groups {
    /// Chooses the groups to run so that they cover `units`, which must be sorted. Groups can overlap, so each unit is
    /// `wanted` in only one of them, which reports its hits.
    pub(crate) fn assign(&self, units: &[usize]) -> Vec<Group> {
        let mut members = self.0.borrow_mut();
        let (known, new): (Vec<_>, Vec<_>) = units.iter().copied().partition(|unit| members.contains_key(unit));
        let new: Rc<[usize]> = new.into();
        members.extend(new.iter().map(|unit| (*unit, Member { group: Rc::clone(&new), wasted_runs: 0 })));
        let mut groups: Vec<Group> = Vec::new();
        for unit in known {
            let Some(member) = members.get_mut(&unit) else { continue };
            if member.group.iter().any(|other| units.binary_search(other).is_err()) {
                member.wasted_runs += 1;
                if member.wasted_runs > MAX_WASTED_RUNS {
                    *member = Member::singleton(unit);
                }
            }
            match groups.iter_mut().find(|group| group.units == member.group) {
                Some(group) => group.wanted.push(unit),
                None => groups.push(Group { units: Rc::clone(&member.group), wanted: vec![unit] }),
            }
        }
        if !new.is_empty() {
            groups.push(Group::new(&new));
        }
        groups
    }

    /// Moves each unit in `units` into its own group. Called after one of them fails on a file. A later failure of that
    /// unit then cannot affect the others.
    pub(crate) fn split(&self, units: &[usize]) {
        let mut members = self.0.borrow_mut();
        for unit in units {
            if let Some(member) = members.get_mut(unit) {
                *member = Member::singleton(*unit);
            }
        }
    }
}

impl Member {
    fn singleton(unit: usize) -> Self {
        Self { group: [unit].into(), wasted_runs: 0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unit_leaves_its_group_after_repeated_wasted_runs() {
        let groups = Groups::default();
        let of = |units: &[usize]| {
            let of = groups.assign(units).into_iter();
            of.map(|Group { units, wanted }| (units.to_vec(), wanted)).collect::<Vec<_>>()
        };
        let all = vec![3, 5, 9];
        assert_eq!(of(&all), [(all.clone(), all.clone())]);
        assert_eq!(of(&[4, 5, 9]), [(all.clone(), vec![5, 9]), (vec![4], vec![4])]);
        for _ in 1..MAX_WASTED_RUNS {
            assert_eq!(of(&[5]), [(all.clone(), vec![5])]);
        }
        assert_eq!(of(&[5]), [(vec![5], vec![5])]);
        assert_eq!(of(&all), [(all.clone(), vec![3, 9]), (vec![5], vec![5])], "each is wanted once");
        groups.split(&all);
        assert_eq!(of(&[3, 9]), [(vec![3], vec![3]), (vec![9], vec![9])]);
    }
}
