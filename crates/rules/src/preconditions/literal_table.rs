//! Assigns a number to each distinct literal.

use std::collections::HashMap;

use foldhash::fast::RandomState;

use super::Literal;

#[derive(Debug, Default)]
pub(crate) struct LiteralTable(HashMap<Literal, u32, RandomState>);

impl LiteralTable {
    pub(crate) fn reserve(&mut self, additional: usize) {
        self.0.reserve(additional);
    }

    /// Returns the literal's number, which is the next unused one if the literal is new.
    pub(crate) fn intern(&mut self, literal: Literal) -> u32 {
        let next = u32::try_from(self.0.len()).expect("the step budget bounds the number of literals");
        *self.0.entry(literal).or_insert(next)
    }

    /// Returns the literals, indexed by number.
    pub(crate) fn into_vec(self) -> Vec<Literal> {
        let mut literals = vec![Literal::default(); self.0.len()];
        for (literal, number) in self.0 {
            literals[number as usize] = literal;
        }
        literals
    }
}
