//! The differences between the sites that the commands report. The ledger accepts no other
//! differences at a promoted site.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use serde_json::Value;

use super::Operator;
use super::access::GUEST;
use crate::fault::lifetime::command::{items, string};
use crate::fault::lifetime::ledger::Tick;
use crate::fault::lifetime::readers::QUEUE;

/// The words in the lists of differences that some commands have printed.
#[derive(Clone, Debug, Default)]
pub(super) struct Named(BTreeSet<String>);

impl Named {
    /// Reads the output of a status, a promotion or a switch.
    pub(super) fn read(&mut self, output: &Value) {
        let reports = items(&output["mirrors"]).chain([output, &output["promotion"]]);
        let lines = reports.flat_map(|report| items(&report["differences"]));
        let words =
            lines.flat_map(|line| string(line).split(|letter: char| !letter.is_alphanumeric()));
        self.0.extend(words.map(str::to_owned));
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

impl Operator<'_> {
    /// Records in the ledger what the newly active site may lack. `period` is the time in which its
    /// copy was last complete.
    pub(super) fn accept_differences(&self, named: &Named, period: &RangeInclusive<Tick>) {
        if !named.has(GUEST) {
            self.ledger().expect_logins(self.active, period);
        }
        if named.has(QUEUE) {
            self.ledger().allow_repeated_jobs();
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_whole_word_in_a_list_of_differences_names_somebody() {
        let listed = json!({"differences": ["only this cluster has the users admin, guest."]});
        for (output, is_named) in [
            (listed.clone(), true),
            (json!({"mirrors": [listed]}), true),
            (json!({"promotion": listed}), true),
            (
                json!({"differences": ["only this cluster has the user guests"]}),
                false,
            ),
            (json!({"changes": ["the ACL of guest is removed"]}), false),
        ] {
            let mut named = Named::default();
            named.read(&output);
            assert_eq!(named.has(GUEST), is_named, "{output}");
        }
    }
}
