//! The operator's work on the schema registry, and the registry's part of an audit.

use anyhow::{Result, bail};
use serde_json::Value;

use super::{Operator, PATIENCE};
use crate::fault::lifetime::command::{items, string};
use crate::fault::lifetime::ledger::Rule;
use crate::fault::lifetime::plan::Feature;
use crate::fault::lifetime::registry::{READ_ONLY, TURNED_OFF, error_code};
use crate::fault::lifetime::retry;
use crate::fault::lifetime::topics::SCHEMAS;

/// The ids of the schemas that, according to a reversal, only the old site has.
pub(super) fn named_ids(receipt: &Value) -> Vec<i32> {
    let id = |note| {
        string(note)
            .strip_prefix("only this cluster has schema id ")?
            .split(' ')
            .next()?
            .parse()
            .ok()
    };
    items(&receipt["notes"]).filter_map(id).collect()
}

impl Operator<'_> {
    pub(super) const fn has_registry(&self) -> bool {
        self.knows_schemas && self.is_upgraded
    }

    /// Registers a schema on the active site, and compares all of its schemas with the ledger.
    pub(super) fn audit_schemas(&self) -> Result<()> {
        let mut client = self.client(self.active);
        retry(PATIENCE, || {
            client
                .register(&self.ledger)
                .or_else(|error| self.cure_registry(self.active, error))
        })?;
        let listed = retry(PATIENCE, || client.schemas())?;
        let mut ledger = self.ledger();
        ledger.judge_schemas(&listed)?;
        ledger.confirm_schemas(&listed);
        Ok(())
    }

    /// The standby has to serve the same schemas with the same ids, and refuse new ones.
    pub(super) fn check_standby_schemas(&self) -> Result<()> {
        let mut client = self.client(self.standby());
        let listed = client
            .schemas()
            .or_else(|error| self.cure_registry(self.standby(), error))?;
        self.ledger().judge_schemas(&listed)?;
        match client.register(&self.ledger) {
            Ok(()) => bail!(Rule::SchemaChanged.broken("the standby has accepted a new schema")),
            Err(error) if error_code(&error) == Some(READ_ONLY) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Follows the advice in the registry's error if the cluster's history explains that error.
    /// Always returns the error, so that the caller retries.
    fn cure_registry<T>(&self, site: usize, error: anyhow::Error) -> Result<T> {
        self.shell.note(&error);
        let has_recovered = self.faults.has_recovered && site == self.active;
        match error_code(&error) {
            // A site may have missed the upgrade, or have returned to a time before it.
            Some(TURNED_OFF) if has_recovered || self.plan.has(Feature::OlderRelease) => {
                self.ottla(site, "cluster upgrade")?;
                self.ottla(site, "schema enable")?;
            }
            // A recovery adopts a log without its topic's settings.
            Some(READ_ONLY) if has_recovered => {
                self.ottla(site, "schema enable --take-over --yes")?;
            }
            _ => {}
        }
        Err(error)
    }

    /// Deletes the registry's topic on the standby, so that the mirror copies it anew.
    pub(super) fn delete_standby_schemas(&self) -> Result<()> {
        self.ottla(
            self.standby(),
            &format!("topic alter {SCHEMAS} --set delete.protection=false"),
        )?;
        self.ottla(
            self.standby(),
            &format!("topic delete {SCHEMAS} --if-exists --yes"),
        )
        .map(drop)
    }
}
