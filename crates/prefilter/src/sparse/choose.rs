//! Chooses the cheapest way to search for a few literals, from estimates of each method's cost.
//!
//! Costs are in nanoseconds per 1,000 bytes of input, as measured with AVX2. Only their ratios matter.

use rules::Literal;

use super::{
    Separate, SparseSearch,
    keys::Keys,
    sampler::{Layout, Sampler},
};

/// Cost of a sampler's loop, by stride.
const STRIDE_COSTS: [(usize, f64); 3] = [(8, 60.0), (4, 100.0), (2, 190.0)];
/// Cost of the pass for one literal over a block that is in the CPU cache.
const PASS_COST: f64 = 36.0;
/// Cost of the pass for one literal over a whole file, when a unit needs it.
const LATE_PASS_COST: f64 = 70.0;
/// Cost of one hit per byte of input.
const HIT_COST: f64 = 20_000.0;
/// Cost of the general filter.
const FILTER_COST: f64 = 380.0;
/// Typical cost of a search with Teddy, and its increase with each trigger. Some patterns cost 10 times as much.
const TEDDY_COST: f64 = 65.0;
const TEDDY_COST_PER_TRIGGER: f64 = 2.5;

/// Maximum number of keys in a sampler. Its table has many false positives with more.
const MAX_KEYS: usize = 4096;
/// Maximum number of passes over each block. They count towards the budget of single-literal searches.
const MAX_PASSES: usize = 12;

/// A literal that the plan would like to search for in every file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Wanted {
    pub(crate) literal: u32,
    pub(crate) need: Need,
    /// Observed hits per byte.
    pub(crate) hit_rate: f64,
}

#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) enum Need {
    /// The literal is a trigger.
    Always,
    /// The literal can be left to a later search, which is expected for this share of the input.
    Sometimes(f64),
}

impl Need {
    /// Returns the greater of two needs.
    pub(crate) fn max(self, other: Self) -> Self {
        match (self, other) {
            (Self::Sometimes(one), Self::Sometimes(other)) => Self::Sometimes(one.max(other)),
            (Self::Always, _) | (_, Self::Always) => Self::Always,
        }
    }
}

/// The method of search for one literal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Method {
    Sampler,
    Pass,
    Later,
}

/// One way to search for all literals.
struct Assignment {
    layout: Option<Layout>,
    /// In the order of the wanted literals.
    methods: Vec<Method>,
    cost: f64,
    /// The part of `cost` that is due to later searches.
    later_cost: f64,
}

/// Returns the cheapest search that covers all triggers, or `None` if the general filter is cheaper.
pub(crate) fn cheapest(wanted: &[Wanted], literals: &[Literal]) -> Option<SparseSearch> {
    let triggers = wanted.iter().filter(|wanted| wanted.need == Need::Always).count();
    if triggers > MAX_KEYS / 4 || wanted.len() > MAX_KEYS {
        return None;
    }
    let mut best = assign(wanted, None, 0.0, |_| None);
    let mut best_keys = Vec::new();
    for key_bytes in [4, 3] {
        // No sampler can be cheaper than its loop.
        if best.cost <= STRIDE_COSTS[0].1 {
            break;
        }
        let keys: Vec<_> = wanted.iter().map(|one| Keys::new(&literals[one.literal as usize], key_bytes)).collect();
        for (stride, loop_cost) in STRIDE_COSTS {
            let layout = Some(Layout { stride, key_bytes });
            let assignment = assign(wanted, layout, loop_cost, |index| keys[index].hits_per_byte(stride));
            if assignment.cost < best.cost {
                best = assignment;
                best_keys.clone_from(&keys);
            }
        }
    }
    if best.cost >= FILTER_COST {
        return None;
    }
    let mut search = build(&best, wanted, &best_keys, literals);
    search.beats_teddy = best.cost - best.later_cost < TEDDY_COST + TEDDY_COST_PER_TRIGGER * triggers as f64;
    Some(search)
}

/// Chooses each literal's cheapest method. `hits_per_byte` takes an index into `wanted`.
fn assign(
    wanted: &[Wanted],
    layout: Option<Layout>,
    loop_cost: f64,
    hits_per_byte: impl Fn(usize) -> Option<f64>,
) -> Assignment {
    let mut assignment =
        Assignment { layout, methods: Vec::with_capacity(wanted.len()), cost: loop_cost, later_cost: 0.0 };
    for (index, one) in wanted.iter().enumerate() {
        let mut best = (Method::Pass, PASS_COST);
        if let Need::Sometimes(share) = one.need
            && share * LATE_PASS_COST < best.1
        {
            best = (Method::Later, share * LATE_PASS_COST);
        }
        if let Some(hits) = hits_per_byte(index)
            && hits.max(one.hit_rate) * HIT_COST < best.1
        {
            best = (Method::Sampler, hits.max(one.hit_rate) * HIT_COST);
        }
        assignment.methods.push(best.0);
        assignment.cost += best.1;
        if best.0 == Method::Later {
            assignment.later_cost += best.1;
        }
    }
    let count = |method| assignment.methods.iter().filter(|other| **other == method).count();
    let keys = layout.map_or(0, |layout| layout.stride * count(Method::Sampler));
    if keys > MAX_KEYS || count(Method::Pass) > MAX_PASSES {
        assignment.cost = f64::INFINITY;
    }
    assignment
}

fn build(assignment: &Assignment, wanted: &[Wanted], keys: &[Keys], literals: &[Literal]) -> SparseSearch {
    let mut search = SparseSearch::default();
    let mut offsets = Vec::new();
    for (index, (one, method)) in wanted.iter().zip(&assignment.methods).enumerate() {
        match (method, assignment.layout) {
            (Method::Sampler, Some(layout)) => {
                offsets.extend(keys[index].for_stride(layout.stride).flatten().map(|key| (one.literal, key.offset)));
                search.sampled.push(one.literal);
            }
            (Method::Sampler | Method::Pass, _) => search.separate.push(Separate::new(one.literal, literals)),
            (Method::Later, _) => {}
        }
    }
    search.sampler = assignment.layout.map(|layout| Sampler::new(layout, &offsets, literals));
    search
}
