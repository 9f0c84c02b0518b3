//! Conversions between Protobuf messages and [`types::lifecycle`].

use types::{
    FileOrdinal, SegmentOrdinal, Timestamp,
    lifecycle::{Chain, Change, Comparison, EndReason, Ended, Ending, Fate, Link, Step, Transition},
};

use crate::{ConvertError, v1};

/// Converts an enum to its Protobuf form, and defines a function that parses the field named `$field`.
macro_rules! enumeration {
    ($field:ident: $plain:ident, $wire:ident, [$($variant:ident),+]) => {
        impl From<$plain> for v1::$wire {
            fn from(value: $plain) -> Self {
                match value {
                    $($plain::$variant => Self::$variant,)+
                }
            }
        }

        fn $field(value: i32) -> Result<$plain, ConvertError> {
            match v1::$wire::try_from(value) {
                $(Ok(v1::$wire::$variant) => Ok($plain::$variant),)+
                Ok(v1::$wire::Unspecified) | Err(_) => Err(ConvertError::Unknown { field: stringify!($field), value }),
            }
        }
    };
}

enumeration!(reason: EndReason, LifecycleEndReason, [Touched, Replaced, Deleted, Excluded]);
enumeration!(change: Change, LifecycleChange, [SameContent, SameMatches, Other]);
enumeration!(fate: Fate, LifecycleFate, [Empty, Touched, Carried, Interrupted]);
enumeration!(transition: Transition, LifecycleTransition, [Opened, Continued, Reopened]);

fn parse_id(field: &str, bytes: &[u8]) -> Result<u128, ConvertError> {
    <[u8; 16]>::try_from(bytes)
        .map(u128::from_be_bytes)
        .map_err(|_| ConvertError::Invalid(format!("an ID in the field {field} does not have 16 bytes")))
}

fn id_bytes(id: u128) -> Vec<u8> {
    id.to_be_bytes().to_vec()
}

impl v1::FindingsObject {
    /// Returns why a file is gone, or `None` if it is not gone or no reason was recorded.
    pub fn gone_reason(&self, file: u32) -> Option<EndReason> {
        EndReason::from_byte(*self.gone_reasons.get(self.gone.binary_search(&file).ok()?)?)
    }
}

impl From<Ended> for v1::LifecycleEnded {
    fn from(Ended { segment, file, key_hash, reason }: Ended) -> Self {
        Self { segment: segment.0, file: file.0, key_hash, reason: v1::LifecycleEndReason::from(reason).into() }
    }
}

impl TryFrom<v1::LifecycleEnded> for Ended {
    type Error = ConvertError;

    fn try_from(ended: v1::LifecycleEnded) -> Result<Self, ConvertError> {
        let (segment, file) = (SegmentOrdinal(ended.segment), FileOrdinal(ended.file));
        Ok(Self { segment, file, key_hash: ended.key_hash, reason: reason(ended.reason)? })
    }
}

impl From<Ending> for v1::LifecycleEnding {
    fn from(Ending { sequence, key_hash, segment, file, is_interrupted }: Ending) -> Self {
        Self { sequence, key_hash, segment: segment.0, file: file.0, is_interrupted }
    }
}

impl TryFrom<v1::LifecycleEnding> for Ending {
    type Error = ConvertError;

    fn try_from(ending: v1::LifecycleEnding) -> Result<Self, ConvertError> {
        let v1::LifecycleEnding { sequence, key_hash, segment, file, is_interrupted } = ending;
        Ok(Self { sequence, key_hash, segment: SegmentOrdinal(segment), file: FileOrdinal(file), is_interrupted })
    }
}

impl From<Step> for v1::LifecycleStep {
    fn from(step: Step) -> Self {
        Self {
            id: id_bytes(step.id),
            earlier: id_bytes(step.earlier),
            earlier_shared: step.earlier_shared.map(id_bytes),
            earlier_found: step.earlier_found.map(|time| time.0),
            change: v1::LifecycleChange::from(step.change).into(),
            has_returned: step.has_returned,
        }
    }
}

impl TryFrom<v1::LifecycleStep> for Step {
    type Error = ConvertError;

    fn try_from(step: v1::LifecycleStep) -> Result<Self, ConvertError> {
        Ok(Self {
            id: parse_id("id", &step.id)?,
            earlier: parse_id("earlier", &step.earlier)?,
            earlier_shared: step.earlier_shared.map(|id| parse_id("earlier_shared", &id)).transpose()?,
            earlier_found: step.earlier_found.map(Timestamp),
            change: change(step.change)?,
            has_returned: step.has_returned,
        })
    }
}

impl From<Comparison> for v1::LifecycleComparison {
    fn from(Comparison { steps, returned, unchanged, fates, rules, relisted }: Comparison) -> Self {
        let fates = fates
            .into_iter()
            .map(|(sequence, fate)| v1::LifecycleEndingFate { sequence, fate: v1::LifecycleFate::from(fate).into() });
        Self {
            steps: steps.into_iter().map(v1::LifecycleStep::from).collect(),
            returned: returned.into_iter().flat_map(u128::to_be_bytes).collect(),
            unchanged,
            fates: fates.collect(),
            relisted: relisted.into_iter().collect(),
            rules: rules.into_iter().map(|(rule, namespace)| v1::RuleRef { rule, namespace }).collect(),
        }
    }
}

impl TryFrom<v1::LifecycleComparison> for Comparison {
    type Error = ConvertError;

    fn try_from(comparison: v1::LifecycleComparison) -> Result<Self, ConvertError> {
        let v1::LifecycleComparison { steps, returned, unchanged, fates, rules, relisted } = comparison;
        let fates = fates.into_iter().map(|ending| fate(ending.fate).map(|fate| (ending.sequence, fate)));
        let mut relisted = Vec::from_iter(relisted);
        relisted.sort_unstable();
        Ok(Self {
            steps: steps.into_iter().map(Step::try_from).collect::<Result<_, _>>()?,
            returned: returned.chunks(16).map(|id| parse_id("returned", id)).collect::<Result<_, _>>()?,
            unchanged,
            fates: fates.collect::<Result<_, _>>()?,
            rules: rules.into_iter().map(|rule| (rule.rule, rule.namespace)).collect(),
            relisted,
        })
    }
}

impl From<Link> for v1::LifecycleLink {
    fn from(link: Link) -> Self {
        Self {
            finding: id_bytes(link.finding),
            alert: link.alert.map(id_bytes),
            transition: v1::LifecycleTransition::from(link.transition).into(),
            at: link.at.map(|time| time.0),
        }
    }
}

impl TryFrom<v1::LifecycleLink> for Link {
    type Error = ConvertError;

    fn try_from(link: v1::LifecycleLink) -> Result<Self, ConvertError> {
        Ok(Self {
            finding: parse_id("finding", &link.finding)?,
            alert: link.alert.map(|id| parse_id("alert", &id)).transpose()?,
            transition: transition(link.transition)?,
            at: link.at.map(Timestamp),
        })
    }
}

impl From<Chain> for v1::LifecycleChain {
    fn from(Chain { links, is_trimmed }: Chain) -> Self {
        Self { links: links.into_iter().map(v1::LifecycleLink::from).collect(), is_trimmed }
    }
}

impl TryFrom<v1::LifecycleChain> for Chain {
    type Error = ConvertError;

    fn try_from(v1::LifecycleChain { links, is_trimmed }: v1::LifecycleChain) -> Result<Self, ConvertError> {
        if links.is_empty() {
            return Err(ConvertError::Missing { field: "links" });
        }
        Ok(Self { links: links.into_iter().map(Link::try_from).collect::<Result<_, _>>()?, is_trimmed })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comparison_round_trips_and_rejects_partial_ids() {
        let earlier_found = Some(Timestamp(3));
        let comparison = Comparison {
            steps: vec![Step {
                id: 1,
                earlier: 2,
                earlier_shared: Some(7),
                earlier_found,
                change: Change::SameMatches,
                has_returned: true,
            }],
            returned: vec![4, u128::MAX],
            unchanged: vec![5],
            fates: vec![(6, Fate::Carried)],
            relisted: vec![(1, 6), (2, 0)],
            rules: vec![("rule".to_owned(), "namespace".to_owned())],
        };
        let mut message = v1::LifecycleComparison::from(comparison.clone());
        assert_eq!(Comparison::try_from(message.clone()).unwrap(), comparison);
        message.returned.pop();
        assert!(Comparison::try_from(message).is_err());
    }

    #[test]
    fn chain_round_trips_and_is_never_empty() {
        let first = Link { finding: 1, alert: Some(2), transition: Transition::Opened, at: None };
        let second = Link { finding: 3, alert: None, transition: Transition::Continued, at: Some(Timestamp(4)) };
        let chain = Chain { links: vec![first, second], is_trimmed: true };
        assert_eq!(Chain::try_from(v1::LifecycleChain::from(chain.clone())).unwrap(), chain);
        assert!(Chain::try_from(v1::LifecycleChain::default()).is_err());
    }

    #[test]
    fn gone_file_may_have_no_reason() {
        let object = v1::FindingsObject { gone: vec![2, 5, 7], gone_reasons: vec![0, 4], ..Default::default() };
        assert_eq!([1, 2, 5, 7].map(|file| object.gone_reason(file)), [None, None, Some(EndReason::Excluded), None]);
    }
}
