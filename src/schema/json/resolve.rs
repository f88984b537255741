//! Finds the target of a `$ref` in the schema or its references. Nothing is ever fetched.

use std::collections::HashMap;
use std::rc::Rc;

use indexmap::IndexMap;
use serde_json::Value;
use url::Url;

use crate::limits::{Declarations, NAME_BYTES_MAX};

/// The name under which a `$recursiveAnchor` counts as a dynamic anchor.
pub(super) const RECURSIVE_ANCHOR: &str = "";

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Draft {
    /// The keywords beside a `$ref` do not count. Like Confluent, ottla assumes this for a document
    /// without `$schema`.
    UpTo7,
    Of2019,
    Since2020,
}

impl Draft {
    fn declared_by(schema: &Value) -> Self {
        match schema["$schema"].as_str() {
            Some(uri) if uri.contains("/draft/2019") => Self::Of2019,
            Some(uri) if uri.contains("/draft/20") => Self::Since2020,
            _ => Self::UpTo7,
        }
    }
}

/// Which `$id` change the base URI.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Ids {
    /// Those that the specification names.
    Specified,
    /// Also one beside a `$ref` in any draft, but none that a JSON pointer passes on its way.
    ///
    /// Registries hold schemas whose references resolve only in this way, and those must stay
    /// valid.
    Lenient,
}

/// A schema, the number of its document, and the URI against which its references are resolved.
#[derive(Clone)]
pub(super) struct Place<'a> {
    pub(super) value: &'a Value,
    pub(super) document: usize,
    pub(super) draft: Draft,
    pub(super) base: Rc<Url>,
    /// The schema's `$id`, if it counts.
    id: Option<&'a str>,
    /// Whether the schema is a whole document or has its own base URI.
    is_resource: bool,
    ids: Ids,
}

impl<'a> Place<'a> {
    /// The `$id` of a whole document counts even beside a `$ref`, because other documents know it
    /// by that URI.
    pub(super) fn root(value: &'a Value, document: usize, address: Rc<Url>, ids: Ids) -> Self {
        let outside = Self {
            value,
            document,
            draft: Draft::declared_by(value),
            base: address,
            id: None,
            is_resource: false,
            ids,
        };
        Self {
            is_resource: true,
            ..outside.enter_with_id(value, id(value))
        }
    }

    pub(super) fn enter(&self, value: &'a Value) -> Self {
        let ref_hides_id = self.ids == Ids::Specified
            && self.draft == Draft::UpTo7
            && value["$ref"].is_string()
            && Draft::declared_by(value) == Draft::UpTo7;
        self.enter_with_id(value, id(value).filter(|_| !ref_hides_id))
    }

    fn enter_with_id(&self, value: &'a Value, id: Option<&'a str>) -> Self {
        let base = id
            .filter(|id| !id.starts_with('#'))
            .and_then(|id| self.join(id));
        Self {
            value,
            id,
            is_resource: base.is_some(),
            base: base.map_or_else(|| Rc::clone(&self.base), Rc::new),
            ..*self
        }
    }

    fn follow_pointer(&self, pointer: &str) -> Option<Self> {
        if self.ids == Ids::Lenient {
            return Some(self.enter(self.value.pointer(pointer)?));
        }
        let mut place = self.clone();
        for step in pointer.strip_prefix('/')?.split('/') {
            place = place.enter(place.value.pointer(&format!("/{step}"))?);
        }
        Some(place)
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

/// A dynamic anchor's name and its place.
type Anchor<'a> = (&'a str, Place<'a>);

/// The places that have a name, a URI or an anchor.
#[derive(Default)]
pub(super) struct Index<'a> {
    /// Each place is entered for its own document, which takes precedence, and for all documents.
    places: HashMap<(Option<usize>, String), Place<'a>>,
    /// The dynamic anchors of each resource, by its document and its base URI.
    dynamic_anchors: IndexMap<(usize, Rc<Url>), Vec<Anchor<'a>>>,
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
        let Place { value, id, .. } = *place;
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
        let is_recursive = place.is_resource && value["$recursiveAnchor"] == true;
        let dynamic = value["$dynamicAnchor"].as_str();
        for name in dynamic
            .into_iter()
            .chain(is_recursive.then_some(RECURSIVE_ANCHOR))
        {
            self.dynamic_anchors
                .entry((place.document, Rc::clone(&place.base)))
                .or_default()
                .push((name, place.clone()));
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

    /// A number for the resource that contains the place, and that resource's dynamic anchors, if
    /// it has any.
    pub(super) fn dynamic_anchors(&self, place: &Place<'a>) -> Option<(usize, &[Anchor<'a>])> {
        let resource = (place.document, Rc::clone(&place.base));
        let (number, _, anchors) = self.dynamic_anchors.get_full(&resource)?;
        Some((number, anchors))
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
        if fragment.is_empty() {
            return Some(resource.clone());
        }
        resource
            .follow_pointer(&fragment)
            .or_else(|| find(resource.document, &format!("{}#{fragment}", resource.base)).cloned())
    }
}
