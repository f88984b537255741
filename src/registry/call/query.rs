//! The parameters in a call's URL. As in Confluent's registry, a call ignores those that it does
//! not know.

use serde_json::Value;

use crate::entry::in_default_context;
use crate::reply::{Code, Reply, Result, unsupported};

const LIST_BYTES_MAX: usize = 16 << 20;

#[derive(Debug)]
pub(crate) struct Query(Vec<(String, String)>);

impl Query {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut pairs = Vec::new();
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            let value = match (&*name, &*value) {
                (_, "") => continue,
                ("subject" | "subjectPrefix", value) => {
                    in_default_context(value.strip_prefix(":*:").unwrap_or(value))
                        .ok_or_else(|| unsupported("contexts"))?
                }
                ("format", "resolved" | "ignore_extensions") | ("findTags" | "ruleType", _) => {
                    return Err(unsupported(&format!("{name}={value}")));
                }
                ("offset" | "limit", value) if value.parse::<i64>().is_err() => {
                    return Err(
                        Code::BadRequest.because(format!("The parameter {name} must be a number."))
                    );
                }
                (_, value) => value,
            };
            pairs.push((name.to_string(), value.to_owned()));
        }
        Ok(Self(pairs))
    }

    pub(crate) fn all(&self, name: &'static str) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(move |(it, _)| it == name)
            .map(|(_, value)| value.as_str())
    }

    pub(crate) fn text(&self, name: &'static str) -> Option<&str> {
        self.all(name).next()
    }

    /// Python's client writes `True`.
    pub(crate) fn flag(&self, name: &'static str) -> bool {
        self.text(name)
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    }

    /// Whether the caller wants a Protobuf schema as a descriptor.
    pub(crate) fn wants_serialized(&self) -> bool {
        self.text("format") == Some("serialized")
    }

    /// Whether the caller wants to see something that is, or is not, softly deleted.
    pub(crate) fn shows(&self, is_deleted: bool) -> bool {
        if self.flag("deletedOnly") {
            is_deleted
        } else {
            !is_deleted || self.flag("deleted")
        }
    }

    /// The items that `offset` and `limit` select.
    pub(crate) fn page<I: Iterator>(
        &self,
        items: I,
        default_limit: usize,
    ) -> impl Iterator<Item = I::Item> {
        let number = |name| self.text(name)?.parse().ok().filter(|it| *it > 0);
        items
            .skip(number("offset").unwrap_or(0))
            .take(number("limit").unwrap_or(default_limit))
    }

    /// Answers with a page of small items.
    pub(crate) fn list(&self, items: &mut dyn Iterator<Item = Value>) -> Result<Reply> {
        Self::array(&mut self.page(items, usize::MAX))
    }

    pub(crate) fn array(items: &mut dyn Iterator<Item = Value>) -> Result<Reply> {
        let mut body = "[".to_owned();
        for item in items {
            if body.len() > LIST_BYTES_MAX {
                return Err(Code::TooLarge.because(format!(
                    "The answer would have more than {LIST_BYTES_MAX} bytes: ask for pages with \
                     the parameters offset and limit."
                )));
            }
            body += if body.len() > 1 { "," } else { "" };
            body += &item.to_string();
        }
        Ok(Reply::text(body + "]"))
    }
}
