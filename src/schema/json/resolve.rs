//! Finds the target of a `$ref` in the schema or its references. Nothing is ever fetched.

use std::collections::HashMap;
use std::rc::Rc;

use serde_json::Value;
use url::Url;

use crate::limits::{Declarations, NAME_BYTES_MAX};

/// A schema, the number of its document, and the URI against which its references are resolved.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) value: &'a Value,
    pub(super) document: usize,
    pub(super) base: Rc<Url>,
}

impl<'a> Place<'a> {
    pub(super) fn enter(&self, value: &'a Value) -> Self {
        let base = id(value)
            .filter(|id| !id.starts_with('#'))
            .and_then(|id| self.join(id));
        Self {
            value,
            document: self.document,
            base: base.map_or_else(|| Rc::clone(&self.base), Rc::new),
        }
    }

    pub(super) fn join(&self, address: &str) -> Option<Url> {
        let mut url = self
            .base
            .join(address)
            .ok()
            .filter(|url| url.as_str().len() <= NAME_BYTES_MAX)?;
        url.set_fragment(None);
        Some(url)
    }
}

/// Draft 4 calls the keyword `id`.
fn id(value: &Value) -> Option<&str> {
    value
        .get("$id")
        .or_else(|| value.get("id").filter(|_| value.get("$schema").is_some()))?
        .as_str()
}

/// The places that have a name, a URI or an anchor.
#[derive(Default)]
pub(super) struct Index<'a> {
    /// Each place is entered for its own document, which takes precedence, and for all documents.
    places: HashMap<(Option<usize>, String), Place<'a>>,
    declarations: Declarations,
}

impl<'a> Index<'a> {
    pub(super) fn name(&mut self, name: &str, place: &Place<'a>) -> Result<(), String> {
        for document in [None, Some(place.document)] {
            self.declarations.add(name)?;
            self.places
                .entry((document, name.to_owned()))
                .or_insert_with(|| place.clone());
        }
        Ok(())
    }

    pub(super) fn scan(&mut self, place: &Place<'a>) -> Result<(), String> {
        let (value, id) = (place.value, id(place.value));
        if id.is_some() {
            self.name(place.base.as_str(), place)?;
        }
        for anchor in [
            value["$anchor"].as_str(),
            value["$dynamicAnchor"].as_str(),
            id.and_then(|id| id.strip_prefix('#')),
        ]
        .into_iter()
        .flatten()
        {
            self.name(&format!("{}#{anchor}", place.base), place)?;
        }
        match value {
            Value::Array(items) => items
                .iter()
                .try_for_each(|item| self.scan(&place.enter(item))),
            Value::Object(members) => members
                .values()
                .try_for_each(|item| self.scan(&place.enter(item))),
            _ => Ok(()),
        }
    }

    pub(super) fn resolve(&self, from: &Place<'a>, reference: &str) -> Option<Place<'a>> {
        let find = |document, name: &str| {
            [Some(document), None]
                .into_iter()
                .find_map(|document| self.places.get(&(document, name.to_owned())))
        };
        let (address, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let resource = from
            .join(&format!("{address}#"))
            .and_then(|url| find(from.document, url.as_str()))
            .or_else(|| find(from.document, address))?;
        let fragment = percent_encoding::percent_decode_str(fragment)
            .decode_utf8()
            .ok()?;
        match resource.value.pointer(&fragment) {
            _ if fragment.is_empty() => Some(resource.clone()),
            Some(value) => Some(resource.enter(value)),
            None => find(resource.document, &format!("{}#{fragment}", resource.base)).cloned(),
        }
    }
}
