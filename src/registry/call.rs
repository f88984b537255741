//! Parses a request of Confluent's REST API, and says which permission it needs.

mod query;

use ottla_metadata::acl::Operation;
use ottla_schema::id::SchemaId;
use ottla_schema::limits::IMPORTS_MAX;
use percent_encoding::percent_decode_str;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::content::{Content, Document};
use crate::decide::settings;
use crate::entry::{Setting, in_default_context};
use crate::parsing::{Notes, Work};
use crate::reply::{Code, Refusal, Reply, Result, unsupported};
pub(crate) use query::Query;

/// The largest body of a request. JSON's escapes can double the size of a schema.
pub const BODY_BYTES_MAX: usize = 2 << 20;
const TARGET_BYTES_MAX: usize = 8 << 10;
const NAME_BYTES_MAX: usize = 1024;
const ANNOTATION_BYTES_MAX: usize = 64 << 10;

/// Whether a path belongs to the registry, even if ottla does not support it.
pub fn is_registry_path(path: &str) -> bool {
    let first = path
        .split('/')
        .find(|it| !it.is_empty())
        .unwrap_or_default();
    [
        "associations",
        "compatibility",
        "config",
        "contexts",
        "dek-registry",
        "exporters",
        "mode",
        "schemas",
        "subjects",
        "v1",
    ]
    .contains(&first)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VersionSelector {
    Latest,
    Number(i32),
}

/// A schema that a client sends.
#[derive(Debug)]
pub(crate) struct Offer {
    pub(crate) content: Content,
    pub(crate) id: Option<i32>,
    pub(crate) version: Option<i32>,
}

/// Whether an answer is a JSON object about a schema, or only its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shape {
    Object,
    Text,
}

#[derive(Debug)]
pub(crate) enum Action {
    /// The answer does not depend on the state.
    Constant(&'static str),
    /// The broker that gets one of these two calls answers it itself.
    ServerId,
    ServerVersion,
    ListSubjects,
    ListSchemas,
    GetById(SchemaId, Shape),
    SubjectsOfId(SchemaId),
    VersionsOfId(SchemaId),
    IdsOfGuid(SchemaId),
    /// A broker asks whether a record may carry this id.
    Validate(SchemaId),
    ListVersions,
    GetVersion(VersionSelector, Shape),
    GetByMetadata,
    Referrers(VersionSelector),
    LookUp(Offer),
    Check(Option<VersionSelector>, Offer),
    Register(Offer),
    DeleteSubject,
    DeleteVersion(VersionSelector),
    GetSetting(Setting),
    PutSetting(Setting, Value),
    DeleteSetting(Setting),
}

/// A valid request.
#[derive(Debug)]
pub struct Call {
    pub(crate) action: Action,
    pub(crate) subject: Option<String>,
    pub(crate) query: Query,
    pub(crate) notes: Notes,
    pub(crate) defers_work: bool,
}

impl Call {
    /// Parses a request. `target` is its percent-encoded path and query.
    ///
    /// # Errors
    /// The request is malformed, too large or not supported.
    pub fn parse(method: &str, target: &str, body: &[u8]) -> std::result::Result<Self, Refusal> {
        if body.len() > BODY_BYTES_MAX || target.len() > TARGET_BYTES_MAX {
            return Err(Code::TooLarge.because(format!(
                "A request may have at most {TARGET_BYTES_MAX} bytes in its URL and \
                 {BODY_BYTES_MAX} in its body."
            )));
        }
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decode = |part| {
            percent_decode_str(part)
                .decode_utf8()
                .map_err(|_| Code::BadRequest.because("The path is not valid UTF-8."))
        };
        // An empty part in the middle stays, so that a missing subject does not turn the call into
        // another one.
        let parts = path
            .trim_matches('/')
            .split_terminator('/')
            .map(decode)
            .collect::<Result<Vec<_>>>()?;
        let parts: Vec<&str> = parts.iter().map(|it| &**it).collect();
        let parts = match parts.as_slice() {
            ["contexts", "." | ":.:", rest @ ..] => rest,
            ["contexts", _, ..] => return Err(unsupported("contexts")),
            all => all,
        };
        let Some(action) = route(method, parts, body)? else {
            let is_known = ["GET", "POST", "DELETE"]
                .iter()
                .any(|other| !matches!(route(other, parts, b""), Ok(None)));
            // Serializers first ask for /associations, and go on only after a 404.
            let code = if is_known {
                Code::WrongMethod
            } else {
                Code::NoRoute
            };
            return Err(code.because(format!(
                "ottla's schema registry does not support {method:.20} {path}."
            )));
        };
        let subject = match parts {
            ["config" | "mode", ":.:"] => None,
            ["subjects" | "config" | "mode", name, ..] | ["compatibility", _, name, ..] => {
                Some(subject(name)?)
            }
            _ => None,
        };
        Ok(Self {
            action,
            subject,
            query: Query::parse(query)?,
            notes: Notes::default(),
            defers_work: false,
        })
    }

    /// Makes the registry leave all parsing and comparing to the caller, who must look at
    /// [`Self::take_work`] after each answer.
    #[must_use]
    pub fn deferring_work(mut self) -> Self {
        self.defers_work = true;
        self
    }

    /// If there is work, the last answer does not count: do the work, and make the call again.
    pub fn take_work(&self) -> Option<Work> {
        self.notes.take_work()
    }

    /// Whether the answer may have to wait for parsing or for a write.
    pub fn may_take_long(&self) -> bool {
        match self.action {
            Action::LookUp(_) | Action::Check(..) => true,
            Action::Validate(_) => self.query.text("subject").is_none(),
            _ => self.change().is_some() || self.query.wants_serialized(),
        }
    }

    /// The answer if the call is about the server, and not about its schemas.
    pub fn answer_about_server(&self, cluster_id: &str) -> Option<Reply> {
        let answer = match self.action {
            Action::ServerId => {
                // Confluent's registry gives the name of its group, and this is its default.
                let clusters = json!({ "kafka-cluster": cluster_id, "schema-registry-cluster": "schema-registry" });
                json!({ "scope": { "path": [], "clusters": clusters } })
            }
            Action::ServerVersion => {
                json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "unknown" })
            }
            _ => return None,
        };
        Some(Reply::json(&answer))
    }

    /// The subject in the call's path.
    pub fn subject(&self) -> Option<&str> {
        self.subject.as_deref()
    }

    /// The operation that the caller must be allowed on the subject, or on the cluster if there is
    /// none. The answers to all other calls contain only the subjects that the caller may describe.
    pub fn operation(&self) -> Option<Operation> {
        match self.action {
            Action::Register(_) => Some(Operation::Write),
            Action::DeleteSubject | Action::DeleteVersion(_) => Some(Operation::Delete),
            Action::PutSetting(..) | Action::DeleteSetting(_) => Some(Operation::AlterConfigs),
            _ => self.subject.as_ref().map(|_| Operation::Describe),
        }
    }

    /// Whether the caller chooses an id. All subjects share the ids, so that needs a permission on
    /// the cluster.
    pub fn chooses_id(&self) -> bool {
        matches!(&self.action, Action::Register(offer) if offer.id.is_some_and(|id| id > 0))
    }

    /// The name of the call in the audit log, if it can change the registry.
    pub fn change(&self) -> Option<&'static str> {
        Some(match self.action {
            Action::Register(_) => "RegisterSchema",
            Action::DeleteSubject => "DeleteSubject",
            Action::DeleteVersion(_) => "DeleteSchemaVersion",
            Action::PutSetting(Setting::Config, _) | Action::DeleteSetting(Setting::Config) => {
                "AlterSchemaConfig"
            }
            Action::PutSetting(Setting::Mode, _) | Action::DeleteSetting(Setting::Mode) => {
                "AlterSchemaMode"
            }
            _ => return None,
        })
    }

    /// Whether the call can be made again when its outcome is unknown. A second deletion of the
    /// latest version would delete another.
    pub fn is_repeatable(&self) -> bool {
        !matches!(
            self.action,
            Action::DeleteSubject | Action::DeleteVersion(_) | Action::DeleteSetting(_)
        )
    }

    /// Whether a successful answer only pairs a schema with its id. Such an answer is right even if
    /// the state is not the newest.
    pub fn is_timeless(&self) -> bool {
        matches!(
            self.action,
            Action::Constant(_)
                | Action::GetById(..)
                | Action::GetVersion(VersionSelector::Number(_), _)
                | Action::Validate(_)
                | Action::LookUp(_)
                | Action::Register(_)
        )
    }
}

fn route(method: &str, parts: &[&str], body: &[u8]) -> Result<Option<Action>> {
    Ok(Some(match (method, parts) {
        ("GET", []) => Action::Constant("{}"),
        ("GET", ["contexts"]) => Action::Constant(r#"["."]"#),
        ("GET", ["schemas", "types"]) => Action::Constant(r#"["JSON","PROTOBUF","AVRO"]"#),
        ("GET", ["v1", "metadata", "id"]) => Action::ServerId,
        ("GET", ["v1", "metadata", "version"]) => Action::ServerVersion,
        ("GET", ["schemas"]) => Action::ListSchemas,
        ("GET", ["schemas", kind @ ("ids" | "guids"), id, rest @ ..]) => {
            let parsed = if *kind == "ids" {
                id.parse().ok().map(SchemaId::Number)
            } else {
                Uuid::try_parse(id)
                    .ok()
                    .map(|it| SchemaId::Guid(it.into_bytes()))
            };
            let id = parsed
                .ok_or_else(|| Code::UnknownSchema.because(format!("Schema {id} not found.")))?;
            match rest {
                [] => Action::GetById(id, Shape::Object),
                ["schema"] => Action::GetById(id, Shape::Text),
                ["subjects"] => Action::SubjectsOfId(id),
                ["versions"] => Action::VersionsOfId(id),
                ["ids"] => Action::IdsOfGuid(id),
                ["valid"] => Action::Validate(id),
                _ => return Ok(None),
            }
        }
        ("GET", ["subjects"]) => Action::ListSubjects,
        ("POST", ["subjects", _]) => Action::LookUp(offer(body)?),
        ("DELETE", ["subjects", _]) => Action::DeleteSubject,
        ("GET", ["subjects", _, "metadata"]) => Action::GetByMetadata,
        ("GET", ["subjects", _, "versions"]) => Action::ListVersions,
        ("POST", ["subjects", _, "versions"]) => Action::Register(offer(body)?),
        ("GET", ["subjects", _, "versions", it]) => {
            Action::GetVersion(parse_selector(it)?, Shape::Object)
        }
        ("GET", ["subjects", _, "versions", it, "schema"]) => {
            Action::GetVersion(parse_selector(it)?, Shape::Text)
        }
        ("GET", ["subjects", _, "versions", it, "referencedby"]) => {
            Action::Referrers(parse_selector(it)?)
        }
        ("DELETE", ["subjects", _, "versions", it]) => Action::DeleteVersion(parse_selector(it)?),
        ("POST", ["compatibility", "subjects", _, "versions"]) => Action::Check(None, offer(body)?),
        ("POST", ["compatibility", "subjects", _, "versions", it]) => {
            Action::Check(Some(parse_selector(it)?), offer(body)?)
        }
        (_, [kind @ ("config" | "mode")] | [kind @ ("config" | "mode"), _]) => {
            let kind = if *kind == "mode" {
                Setting::Mode
            } else {
                Setting::Config
            };
            match method {
                "GET" => Action::GetSetting(kind),
                "PUT" => Action::PutSetting(kind, settings::parse_setting(kind, &json(body)?)?),
                "DELETE" => Action::DeleteSetting(kind),
                _ => return Ok(None),
            }
        }
        _ => return Ok(None),
    }))
}

fn subject(name: &str) -> Result<String> {
    let name = in_default_context(name).ok_or_else(|| unsupported("contexts"))?;
    if name.len() > NAME_BYTES_MAX
        || name.contains(char::is_control)
        || name.starts_with(":*:")
        || ["", "__GLOBAL", "__EMPTY"].contains(&name)
    {
        return Err(Code::InvalidSubject.because(format!(
            "A subject must have 1 to {NAME_BYTES_MAX} bytes and no control characters. The names \
             __GLOBAL and __EMPTY, and the prefix :*:, are reserved."
        )));
    }
    Ok(name.to_owned())
}

fn parse_selector(text: &str) -> Result<VersionSelector> {
    match text.parse() {
        Ok(number @ 1..) => Ok(VersionSelector::Number(number)),
        _ if text == "-1" || text.eq_ignore_ascii_case("latest") => Ok(VersionSelector::Latest),
        // Clients match Confluent's wording.
        _ => Err(Code::InvalidVersion.because(format!(
            "The specified version '{text}' is not a valid version id. Allowed values are between \
             [1, 2^31-1] and the string \"latest\""
        ))),
    }
}

fn json<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body);
    serde_json::from_slice(body).map_err(|error| {
        Code::BadRequest.because(format!(
            "The request's body is not the JSON that this call needs: {:.300}.",
            error.to_string()
        ))
    })
}

fn offer(body: &[u8]) -> Result<Offer> {
    let invalid =
        |reason: String| Code::InvalidSchema.because(format!("Invalid schema: {reason:.300}."));
    let document: Document = json(body)?;
    if [
        &document.schema_tags_to_add,
        &document.schema_tags_to_remove,
    ]
    .into_iter()
    .flatten()
    .any(|it| !it.is_empty())
    {
        return Err(unsupported("schemaTagsToAdd and schemaTagsToRemove"));
    }
    let id = document.id.filter(|it| *it >= 0);
    let version = document.version.filter(|it| *it > 0);
    let mut content = document.into_content().map_err(invalid)?;
    if content.annotations.size() > ANNOTATION_BYTES_MAX {
        return Err(invalid(format!(
            "its metadata and rules may have at most {ANNOTATION_BYTES_MAX} bytes"
        )));
    }
    if content.references.len() > IMPORTS_MAX
        || content
            .references
            .iter()
            .any(|it| it.name.len() > NAME_BYTES_MAX)
    {
        return Err(invalid(format!(
            "it may have at most {IMPORTS_MAX} references, with names of at most {NAME_BYTES_MAX} bytes"
        )));
    }
    for reference in &mut content.references {
        reference.subject = subject(&reference.subject)?;
    }
    Ok(Offer {
        content,
        id,
        version,
    })
}
