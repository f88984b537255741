//! Gets the schemas that requests name from the registry, in the name of their users, and remembers
//! them for a while.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::Client;
use ottla_encoding::records::{
    FetchedSchema, NamedSchema, RestEncoder, SchemaFailure, is_new_schema,
};
use ottla_platform::sync::Mutex;
use ottla_schema::Format;
use ottla_storage::time::MonoMillis;

use super::refusal::{Code, Refusal};
use super::thread_pool::ThreadPool;
use super::verdict::is_about_pause;
use crate::clock;
use crate::security::groups::Groups;

/// A deletion or a change of the subject's ACLs takes effect after this time.
const FRESH_FOR: Duration = Duration::from_secs(30);
/// The texts of the remembered schemas. A parsed schema takes a multiple of its text.
const REMEMBERED_BYTES_MAX: usize = 4 << 20;
const MEMORY_PER_REMEMBERED_BYTE: u64 = 512;
/// What an entry counts beside its texts, so that the number of entries is bounded too.
const ENTRY_BYTES: usize = 2 << 10;

/// Everything on which the registry's answer depends, so that no user gets a schema by another
/// one's permission.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Question {
    pub(super) principal: Arc<str>,
    pub(super) groups: Groups,
    pub(super) address: IpAddr,
    pub(super) subject: String,
    pub(super) format: Format,
    pub(super) named: NamedSchema,
    pub(super) may_register: bool,
}

#[derive(Debug)]
pub(super) struct Schemas {
    remembered: Mutex<Remembered>,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Remembered {
    encoders: HashMap<Question, (MonoMillis, Arc<RestEncoder>)>,
    /// Of all entries since the last clearing, including those that were replaced.
    bytes: usize,
}

impl Schemas {
    pub(super) fn new(memory_bytes: u64) -> Self {
        let affordable =
            usize::try_from(memory_bytes / MEMORY_PER_REMEMBERED_BYTE).unwrap_or(usize::MAX);
        Self {
            remembered: Mutex::default(),
            bytes_max: affordable.min(REMEMBERED_BYTES_MAX),
        }
    }

    /// An encoder for checking records, if [`Self::encoder`] would register the schema. Registers
    /// nothing.
    pub(super) async fn draft(
        &self,
        question: &Question,
        client: &Client,
        thread_pool: &ThreadPool,
    ) -> Result<Option<Arc<RestEncoder>>, Refusal> {
        let NamedSchema::Text(text) = &question.named else {
            return Ok(None);
        };
        if !question.may_register || self.recall(question).is_some() {
            return Ok(None);
        }
        let subject = question.subject.clone();
        let refusal = move |failure: SchemaFailure| refusal(&subject, failure);
        let format = question.format;
        let lookup = is_new_schema(client.clone(), &question.subject, format, text);
        if !Box::pin(lookup).await.map_err(&refusal)? {
            return Ok(None);
        }
        let text = text.clone();
        let parse = move || {
            RestEncoder::unregistered(format, &text)
                .map(Arc::new)
                .map_err(refusal)
        };
        thread_pool.run(false, parse).await.map(Some)
    }

    fn recall(&self, question: &Question) -> Option<Arc<RestEncoder>> {
        let (fetched_at, encoder) = self.remembered.lock().encoders.get(question).cloned()?;
        (clock::mono().since(fetched_at) < FRESH_FOR).then_some(encoder)
    }

    pub(super) async fn encoder(
        &self,
        question: Question,
        client: &Client,
        thread_pool: &ThreadPool,
    ) -> Result<Arc<RestEncoder>, Refusal> {
        let now = clock::mono();
        if let Some(encoder) = self.recall(&question) {
            return Ok(encoder);
        }
        let subject = question.subject.clone();
        let refusal = move |failure: SchemaFailure| refusal(&subject, failure);
        let fetching = FetchedSchema::fetch(
            client.clone(),
            &question.subject,
            question.format,
            &question.named,
            question.may_register,
        );
        let fetched = Box::pin(fetching).await.map_err(&refusal)?;
        let given = match &question.named {
            NamedSchema::Id(_) => 0,
            NamedSchema::Text(text) => text.len(),
        };
        let of_groups: usize = question.groups.iter().map(String::len).sum();
        let bytes = ENTRY_BYTES + given + of_groups + fetched.size();
        let parse = move || fetched.parse().map(Arc::new).map_err(refusal);
        let encoder = thread_pool.run(false, parse).await?;
        let mut remembered = self.remembered.lock();
        if remembered.bytes + bytes > self.bytes_max {
            *remembered = Remembered::default();
        }
        remembered.bytes += bytes;
        remembered.encoders.insert(question, (now, encoder.clone()));
        Ok(encoder)
    }
}

fn refusal(subject: &str, failure: SchemaFailure) -> Refusal {
    let (code, reason) = match failure {
        SchemaFailure::Denied(reason) => (Code::Denied, reason),
        SchemaFailure::Unavailable(reason) => (Code::Unavailable, reason),
        SchemaFailure::Unusable(reason) if is_about_pause(&reason) => (Code::Unavailable, reason),
        SchemaFailure::Unusable(reason) => (Code::InvalidSchema, reason),
    };
    code.because(format!("Cannot use the schema for {subject}: {reason}"))
}
