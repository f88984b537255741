//! Guesses which branches of two combined schemas correspond, so that a new order costs a
//! comparison few steps.
//!
//! The shape of a rule is a hash of its first levels. A wrong guess costs steps, but never makes
//! schemas compatible.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use super::{JsonSchema, Rule};

/// This reaches the constant in a property that tells objects apart, even through a few `allOf`.
const LEVELS: usize = 6;
/// Trying all pairs of so few branches is cheaper than computing the shapes.
const UNGUIDED_BRANCHES_MAX: usize = 16;

/// The branches of a combined schema.
#[derive(Clone, Copy)]
pub(super) struct Branches<'a> {
    pub(super) schema: &'a JsonSchema,
    pub(super) ids: &'a [usize],
}

impl Branches<'_> {
    /// For each of these branches, the position of its most likely partner among `many`, which has
    /// at least as many.
    pub(super) fn likely_partners(self, many: Self) -> Vec<usize> {
        if many.ids.len() <= UNGUIDED_BRANCHES_MAX {
            return (0..self.ids.len()).collect();
        }
        let mut positions = HashMap::new();
        for position in 0..many.ids.len() {
            positions.entry(many.shape(position)).or_insert(position);
        }
        let partner = |position: usize| {
            let shape = self.shape(position);
            if many.shape(position) == shape {
                return position;
            }
            *positions.get(&shape).unwrap_or(&position)
        };
        (0..self.ids.len()).map(partner).collect()
    }

    fn shape(self, position: usize) -> u64 {
        let shapes = self.schema.shapes.get_or_init(|| shapes(self.schema));
        shapes[self.schema.follow(self.ids[position])]
    }
}

fn shapes(schema: &JsonSchema) -> Vec<u64> {
    let mut shapes = vec![0; schema.rules.len()];
    for _ in 0..LEVELS {
        let inner = |id: usize| shapes[schema.follow(id)];
        let deeper = schema.rules.iter().map(|rule| shape(rule, &inner));
        shapes = deeper.collect();
    }
    shapes
}

/// Parts whose order has no meaning are added up.
fn shape(rule: &Rule, inner: &dyn Fn(usize) -> u64) -> u64 {
    let mut hasher = DefaultHasher::new();
    let mut sum = 0_u64;
    let mut add = |name: &str, shape: u64| {
        let mut part = DefaultHasher::new();
        (name, shape).hash(&mut part);
        sum = sum.wrapping_add(part.finish());
    };
    match rule {
        Rule::Combined(combination, branches) => {
            for &id in branches {
                add(combination.keyword(), inner(id));
            }
        }
        Rule::Enum(values) => {
            for value in values {
                add(value, 0);
            }
        }
        Rule::Not(id) => add("not", inner(*id)),
        Rule::Typed(typed) => {
            (typed.name, &typed.bounds, &typed.pattern).hash(&mut hasher);
            for &id in typed.tuple.iter().chain([&typed.rest]) {
                hasher.write_u64(inner(id));
            }
            for (name, &id) in &typed.properties {
                add(name, inner(id));
            }
            for name in &typed.required {
                add(name, 0);
            }
        }
        _ => {}
    }
    hasher.write_u64(sum);
    hasher.finish()
}
