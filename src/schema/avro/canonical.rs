//! Writes a valid Avro schema with one spelling of each name and one order of the standard
//! attributes.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::{primitive, split_name};
use crate::SchemaError;
use crate::document::Document;

pub(crate) fn normalize(canonical: &str) -> Result<String, SchemaError> {
    Ok(text(Document::parse(canonical)?.root, true))
}

pub(super) fn text(mut root: Value, sorted: bool) -> String {
    schema(&mut root, "", sorted);
    root.to_string()
}

fn schema(value: &mut Value, space: &str, sorted: bool) {
    match value {
        Value::String(name) => *name = used(name, space).to_owned(),
        Value::Array(branches) => {
            for branch in branches {
                schema(branch, space, sorted);
            }
        }
        Value::Object(members) => match text_of(members, "type").unwrap_or_default().as_str() {
            name if members.len() == 1 => *value = used(name, space).into(),
            "record" | "error" => named(members, "fields", space, sorted),
            "enum" => named(members, "symbols", space, sorted),
            "fixed" => named(members, "size", space, sorted),
            keyword @ ("array" | "map") => {
                let key = if keyword == "map" { "values" } else { "items" };
                if let Some(inner) = members.get_mut(key) {
                    schema(inner, space, sorted);
                }
                arrange(members, &["type", key], sorted);
            }
            _ => arrange(members, &["type"], sorted),
        },
        _ => {}
    }
}

fn named(members: &mut Map<String, Value>, body: &str, enclosing: &str, sorted: bool) {
    let name = text_of(members, "name").unwrap_or_default();
    let space = text_of(members, "namespace");
    let (space, short) = split_name(&name, space.as_deref().unwrap_or(enclosing));
    members.insert("name".to_owned(), short.into());
    members.insert(
        "namespace".to_owned(),
        (space != enclosing).then_some(space).into(),
    );
    if let ("fields", Some(Value::Array(fields))) = (body, members.get_mut(body)) {
        for field in fields.iter_mut().filter_map(Value::as_object_mut) {
            if let Some(inner) = field.get_mut("type") {
                schema(inner, space, sorted);
            }
            let order = text_of(field, "order").map(|order| order.to_ascii_lowercase());
            field.insert(
                "order".to_owned(),
                order.filter(|order| order != "ascending").into(),
            );
            aliases(field, "");
            arrange(
                field,
                &["name", "type", "doc", "default", "order", "aliases"],
                sorted,
            );
        }
    }
    aliases(members, space);
    arrange(
        members,
        &[
            "type",
            "name",
            "namespace",
            "doc",
            body,
            "default",
            "aliases",
        ],
        sorted,
    );
}

fn aliases(members: &mut Map<String, Value>, space: &str) {
    if let Some(aliases) = members.get_mut("aliases") {
        let mut names = BTreeSet::new();
        names.extend(
            aliases
                .as_array()
                .into_iter()
                .flatten()
                .filter_map(Value::as_str)
                .map(|name| relative(name, space).to_owned()),
        );
        *aliases = if names.is_empty() {
            Value::Null
        } else {
            names.into_iter().collect()
        };
    }
}

/// Puts the standard attributes first, and drops those that are null. A null default has a meaning.
fn arrange(members: &mut Map<String, Value>, standard: &[&str], sorted: bool) {
    let mut custom = std::mem::take(members);
    for &key in standard {
        members.extend(
            custom
                .shift_remove_entry(key)
                .filter(|(_, value)| key == "default" || !value.is_null()),
        );
    }
    // The values stay as they are: Kafka Connect takes the order of enum symbols from one of them.
    if sorted {
        custom.sort_keys();
    }
    members.append(&mut custom);
}

/// The spelling of a use. A type such as `shop.long` keeps its namespace, because `long` is the
/// primitive type.
fn used<'a>(name: &'a str, enclosing: &str) -> &'a str {
    let short = relative(name, enclosing);
    if primitive(short).is_some() {
        name
    } else {
        short
    }
}

fn relative<'a>(name: &'a str, enclosing: &str) -> &'a str {
    match name.rsplit_once('.') {
        Some((space, short)) if space == enclosing => short,
        _ => name,
    }
}

fn text_of(members: &Map<String, Value>, key: &str) -> Option<String> {
    members.get(key)?.as_str().map(str::to_owned)
}
