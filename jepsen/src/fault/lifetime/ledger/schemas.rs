//! The ledger's rules for the schema registry. A schema goes back in time like any other fact, but
//! its id stays taken for ever, because records that carry the id may survive elsewhere.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use super::{Fact, Finding, Ledger, Rule, Tick, Truth};
use crate::fault::lifetime::topics::SCHEMAS;

/// The maximum number of schemas that a reversal names.
const NAMED_MAX: usize = 100;

/// A version of a subject, as the registry lists it. Each schema is sent once, and its number
/// determines its text and its subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::fault::lifetime) struct Listed {
    pub(in crate::fault::lifetime) number: usize,
    pub(in crate::fault::lifetime) id: i32,
}

impl Ledger {
    /// Records a schema before it is sent, and returns its number.
    pub(in crate::fault::lifetime) fn send_schema(&mut self) -> usize {
        let number = self.schema_ids.len();
        self.schema_ids.push(None);
        self.set(Fact::Schema(number), Truth::Maybe);
        number
    }

    pub(in crate::fault::lifetime) fn acknowledge_schema(&mut self, schema: Listed) {
        self.schema_ids[schema.number] = Some(schema.id);
        self.set(Fact::Schema(schema.number), Truth::Yes);
    }

    /// Forgets the ids of undone schemas. A site that has returned to a copy of its disks cannot
    /// know which ids it has assigned since.
    pub(in crate::fault::lifetime) fn forget_undone_ids(&mut self) {
        for undone in [Truth::No, Truth::Maybe]
            .map(|truth| self.schemas(truth))
            .concat()
        {
            self.schema_ids[undone.number] = None;
        }
    }

    /// All schemas whose id a client has ever received, from either cluster.
    pub(in crate::fault::lifetime) fn known_schemas(&self) -> impl Iterator<Item = Listed> {
        let ids = self.schema_ids.iter().enumerate();
        ids.filter_map(|(number, id)| id.map(|id| Listed { number, id }))
    }

    pub(in crate::fault::lifetime) fn schemas(&self, truth: Truth) -> Vec<Listed> {
        self.known_schemas()
            .filter(|one| self.truth(Fact::Schema(one.number)) == truth)
            .collect()
    }

    pub(in crate::fault::lifetime) fn schemas_went_back_since(&self, tick: Tick) -> bool {
        self.rewound_at.get(SCHEMAS).is_some_and(|at| *at > tick)
    }

    pub(in crate::fault::lifetime) fn judge_schemas(
        &self,
        listed: &[Listed],
    ) -> Result<(), Finding> {
        let mut owners = BTreeMap::new();
        for Listed { number, id } in self.known_schemas().chain(listed.iter().copied()) {
            if let Some(other) = owners.insert(id, number).filter(|other| *other != number) {
                return Err(Rule::SchemaIdReused.broken(format!(
                    "schemas {other} and {number} were both given the id {id}"
                )));
            }
        }
        let mut seen = BTreeSet::new();
        for &Listed { number, id } in listed {
            let told = self.schema_ids.get(number);
            if !told.is_some_and(|told| told.is_none_or(|told| told == id)) || !seen.insert(number)
            {
                return Err(Rule::SchemaChanged.broken(format!(
                    "schema {number} is listed with the id {id}, but it was sent at most once and got the id {:?}",
                    told.copied().flatten()
                )));
            }
            self.judge_fact(Fact::Schema(number), true)?;
        }
        let mut lost = self.schemas(Truth::Yes);
        lost.retain(|one| !seen.contains(&one.number));
        lost.first().map_or(Ok(()), |first| {
            Err(Rule::SchemaLost.broken(format!(
                "the registry has lost {} schemas, starting with {first:?}",
                lost.len()
            )))
        })
    }

    /// Resolves uncertain schemas after a listing. A listed schema must stay, and one that has gone
    /// must not return. A request without an answer may still take effect.
    pub(in crate::fault::lifetime) fn confirm_schemas(&mut self, listed: &[Listed]) {
        for schema in listed {
            self.acknowledge_schema(*schema);
        }
        for gone in self.schemas(Truth::Maybe) {
            self.set(Fact::Schema(gone.number), Truth::No);
        }
    }

    /// A reversal must name the ids of the schemas that the failover has lost, and none that the
    /// active cluster has.
    pub(in crate::fault::lifetime) fn judge_named_schemas(
        &self,
        lost: &[Listed],
        named: &[i32],
    ) -> Result<(), Finding> {
        if let Some(one) = lost
            .iter()
            .find(|one| named.len() < NAMED_MAX && !named.contains(&one.id))
        {
            return Err(Rule::LossUnnamed.broken(format!(
                "the reversal removes the schema with the id {} without naming it",
                one.id
            )));
        }
        self.schemas(Truth::Yes)
            .iter()
            .find(|one| named.contains(&one.id))
            .map_or(Ok(()), |one| {
                Err(Rule::LossUnnamed.broken(format!(
                    "the reversal names the schema with the id {}, which the active cluster has",
                    one.id
                )))
            })
    }
}
