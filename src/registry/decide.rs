//! Answers a call from the committed state. A call that changes the registry also yields the
//! records to write.

mod candidate;
mod delete;
mod read;
mod register;
mod resolve;
pub(crate) mod settings;

use crate::call::{Action, Call, Query, VersionSelector};
use crate::entry::Entry;
use crate::reply::{Code, Refusal, Reply, Result, unsupported};
use crate::state::{Registry, Version};

/// The reply holds once the entries are committed.
#[derive(Debug)]
pub(crate) struct Decision {
    pub(crate) entries: Vec<Entry>,
    pub(crate) reply: Reply,
}

impl From<Reply> for Decision {
    fn from(reply: Reply) -> Self {
        Self {
            entries: Vec::new(),
            reply,
        }
    }
}

/// One call, with everything on which its answer depends.
pub(crate) struct Case<'a> {
    pub(crate) registry: &'a Registry,
    pub(crate) call: &'a Call,
    /// Whether the caller may describe a subject.
    pub(crate) sees: &'a dyn Fn(&str) -> bool,
    /// A new schema gets the id after this one.
    pub(crate) highest_used_id: i32,
    /// Why the topic cannot be written, whatever the mode is.
    pub(crate) read_only: Option<String>,
}

impl<'a> Case<'a> {
    pub(crate) fn decide(&self) -> Result<Decision> {
        loop {
            let decision = self.decide_from_notes();
            if self.call.defers_work {
                return self.call.notes.check_complete().and(decision);
            }
            match self.call.take_work() {
                Some(work) => work.finish(),
                None => return decision,
            }
        }
    }

    /// The result does not count if it leaves a question open.
    fn decide_from_notes(&self) -> Result<Decision> {
        let reply = match &self.call.action {
            Action::Register(offer) => return self.register(offer),
            Action::DeleteSubject => return self.delete_subject(),
            Action::DeleteVersion(selector) => return self.delete_version(*selector),
            Action::PutSetting(kind, fields) => return self.put_setting(*kind, fields),
            Action::DeleteSetting(kind) => return self.delete_setting(*kind),
            Action::GetSetting(kind) => self.get_setting(*kind),
            Action::Constant(body) => Ok(Reply::text((*body).to_owned())),
            Action::ServerId | Action::ServerVersion => {
                Err(unsupported("passing this call on to another broker"))
            }
            Action::ListSubjects => self.list_subjects(),
            Action::ListSchemas => self.list_schemas(),
            Action::ListVersions => self.list_versions(),
            Action::GetById(id, shape) => self.get_by_id(*id, *shape),
            Action::SubjectsOfId(id) => self.subjects_of(*id),
            Action::VersionsOfId(id) => self.versions_of(*id),
            Action::IdsOfGuid(id) => self.ids_of(*id),
            Action::Validate(id) => self.validate(*id),
            Action::GetVersion(selector, shape) => {
                self.show(self.find(*selector, self.query().flag("deleted"))?, *shape)
            }
            Action::GetByMetadata => self.get_by_metadata(),
            Action::Referrers(selector) => self.referrers(*selector),
            Action::LookUp(offer) => self.look_up(offer),
            Action::Check(selector, offer) => self.check(*selector, offer),
        };
        reply.map(Decision::from)
    }

    fn subject(&self) -> &'a str {
        self.call.subject().unwrap_or_default()
    }

    fn query(&self) -> &'a Query {
        &self.call.query
    }

    /// The versions of the call's subject, oldest first.
    fn versions(&self, with_deleted: bool) -> impl DoubleEndedIterator<Item = &'a Version> {
        self.registry
            .versions(self.subject())
            .iter()
            .filter(move |it| with_deleted || !it.is_deleted)
    }

    fn unknown_subject(&self) -> Refusal {
        Code::UnknownSubject.because(format!("Subject '{}' not found.", self.subject()))
    }

    fn find(&self, selector: VersionSelector, with_deleted: bool) -> Result<&'a Version> {
        let latest = self
            .versions(with_deleted)
            .next_back()
            .ok_or_else(|| self.unknown_subject())?;
        let VersionSelector::Number(number) = selector else {
            return Ok(self.versions(false).next_back().unwrap_or(latest));
        };
        let found = self
            .registry
            .version(self.subject(), number)
            .filter(|it| with_deleted || !it.is_deleted);
        found.ok_or_else(|| Code::UnknownVersion.because(format!("Version {number} not found.")))
    }
}
