//! Deletes versions and subjects. A soft deletion keeps the schema readable by its id, and must
//! come before a permanent one.

use serde_json::json;

use super::{Case, Decision};
use crate::call::VersionSelector;
use crate::entry::{Entry, Registration, Setting};
use crate::reply::{Code, Reply, Result};
use crate::state::{Stored, Version};

impl Case<'_> {
    pub(super) fn delete_subject(&self) -> Result<Decision> {
        let subject = self.subject();
        let is_permanent = self.query().flag("permanent");
        let last = self
            .versions(true)
            .next_back()
            .ok_or_else(|| self.unknown_subject())?;
        match (is_permanent, self.versions(false).next()) {
            (true, Some(_)) => {
                return Err(Code::SubjectNotDeleted.because(format!(
                    "Subject '{subject}' must be deleted softly before it is deleted permanently."
                )));
            }
            (false, None) => return Err(Code::SubjectDeleted.because(format!(
                "Subject '{subject}' was soft deleted. Set permanent=true to delete it permanently."
            ))),
            _ => {}
        }
        let doomed: Vec<_> = self.versions(is_permanent).collect();
        let mut entries = self.remove(&doomed, is_permanent)?;
        if !is_permanent {
            entries.push(Entry::DeleteSubject(subject.to_owned(), last.number));
        }
        Ok(Decision {
            entries,
            reply: Reply::json(&doomed.iter().map(|it| it.number).collect()),
        })
    }

    pub(super) fn delete_version(&self, selector: VersionSelector) -> Result<Decision> {
        let is_permanent = self.query().flag("permanent");
        let version = self.find(selector, true)?;
        let subject = self.subject();
        let number = version.number;
        match (is_permanent, version.is_deleted) {
            (true, false) => {
                return Err(Code::VersionNotDeleted.because(format!(
                    "Version {number} of the subject '{subject}' must be deleted softly before it \
                     is deleted permanently."
                )));
            }
            (false, true) => {
                return Err(Code::VersionDeleted.because(format!(
                    "Version {number} of the subject '{subject}' was soft deleted. Set \
                     permanent=true to delete it permanently."
                )));
            }
            _ => {}
        }
        let mut entries = self.remove(&[version], is_permanent)?;
        if !is_permanent {
            let Stored {
                id, guid, content, ..
            } = &*version.schema;
            entries.push(Entry::Version(
                subject.to_owned(),
                number,
                Some(Registration {
                    id: *id,
                    guid: *guid,
                    content: content.clone(),
                    is_deleted: true,
                }),
            ));
        }
        Ok(Decision {
            entries,
            reply: Reply::json(&json!(number)),
        })
    }

    /// Checks that these versions may go, and returns the tombstones of everything that goes for
    /// good.
    fn remove(&self, doomed: &[&Version], is_permanent: bool) -> Result<Vec<Entry>> {
        self.check_writable()?;
        let subject = self.subject();
        let stays = |it: &Version| {
            *it.subject != *subject
                || doomed
                    .binary_search_by_key(&it.number, |it| it.number)
                    .is_err()
        };
        let mut entries = Vec::new();
        for version in doomed {
            let id = version.schema.id;
            let number = version.number;
            // Records of a softly deleted schema can be read only as long as its references exist.
            if let Some(it) = self
                .registry
                .referrers(version)
                .find(|it| stays(it) && (is_permanent || !it.is_deleted))
            {
                let how = if is_permanent { " permanently" } else { "" };
                return Err(Code::Referenced.because(format!(
                    "Schema {} has a reference to version {number} of the subject '{subject}': \
                     delete that schema{how} first.",
                    it.schema.id
                )));
            }
            if is_permanent {
                entries.push(Entry::Version(subject.to_owned(), number, None));
                if !self.registry.with_number(id).any(stays) {
                    entries.push(Entry::RetiredId(id, version.schema.content.digest()));
                }
            }
        }
        if is_permanent && !self.versions(true).any(stays) {
            let own = [Setting::Config, Setting::Mode]
                .into_iter()
                .filter(|it| self.registry.setting(*it, Some(subject)).is_some());
            entries.extend(own.map(|kind| Entry::Setting(kind, Some(subject.to_owned()), None)));
        }
        Ok(entries)
    }
}
