//! The key of an Avro schema. The proof `schemas/java-finds-avro` checks the same property with
//! Java's own printer.

use std::collections::HashSet;

use serde_json::{Value, json};

use super::{avro, record};
use ottla_schema::Format::Avro;
use ottla_schema::identity::key;
use ottla_schema::{Import, Schema};

/// The named types of a random schema, apart from its root.
const NAMES: [&str; 5] = ["shop.A", "shop.B", "stock.A", "stock.deep.C", "db-1.D"];

/// A linear congruential generator.
struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        usize::try_from(self.0 >> 33).unwrap() % bound
    }
}

/// Writes the schema that `seed` selects: as Java prints it, or with a `whim` as a person might.
struct Author {
    seed: u64,
    whim: Option<Random>,
    defined: HashSet<usize>,
    depth: usize,
}

impl Author {
    fn write(seed: u64, whim: Option<Random>) -> Value {
        let mut author = Self {
            seed,
            whim,
            defined: HashSet::new(),
            depth: 0,
        };
        let mut fields = Vec::new();
        // The last fields define the types that have only been used so far.
        for (position, index) in (0..NAMES.len()).chain(0..NAMES.len()).enumerate() {
            let is_last_chance = position >= NAMES.len();
            let field = author.mention(index, "shop", is_last_chance);
            fields.push(json!({"name": format!("f{position}"), "type": field}));
        }
        json!({"type": "record", "name": "Root", "namespace": "shop", "fields": fields})
    }

    fn deviates(&mut self) -> bool {
        self.whim.as_mut().is_some_and(|whim| whim.below(3) == 0)
    }

    /// Perhaps adds attributes that Java drops from `value`, and reverses the order of all.
    fn litter(&mut self, mut value: Value, dropped: &[&str]) -> Value {
        for attribute in dropped {
            if self.deviates() {
                value[attribute] = "litter".into();
            }
        }
        if self.deviates() {
            return value
                .as_object()
                .unwrap()
                .clone()
                .into_iter()
                .rev()
                .collect();
        }
        value
    }

    fn mention(&mut self, index: usize, space: &str, is_last_chance: bool) -> Value {
        let is_new = !self.defined.contains(&index);
        let is_unusual = !is_last_chance && self.depth < 3 && self.deviates();
        if is_new != is_unusual {
            self.defined.insert(index);
            self.depth += 1;
            let definition = self.define(index);
            self.depth -= 1;
            return definition;
        }
        let (own_space, short) = NAMES[index].rsplit_once('.').unwrap();
        let is_relative = own_space == space && !self.deviates();
        let name = if is_relative { short } else { NAMES[index] };
        if self.deviates() {
            return self.litter(json!({"type": name}), &["doc", "custom"]);
        }
        name.into()
    }

    fn define(&mut self, index: usize) -> Value {
        let mut random = Random(self.seed * 100 + u64::try_from(index).unwrap());
        let (space, short) = NAMES[index].rsplit_once('.').unwrap();
        let mut named = match random.below(4) {
            0 => self.litter(
                json!({"type": "fixed", "size": random.below(9)}),
                &["symbols", "fields"],
            ),
            1 => self.litter(
                json!({"type": "enum", "symbols": ["X", "Y"], "default": "Y"}),
                &["size"],
            ),
            _ => {
                let fields: Value = (0..random.below(4))
                    .map(|n| self.field(&mut random, n, space))
                    .collect();
                self.litter(
                    json!({"type": "record", "fields": fields, "z": 1, "a": null}),
                    &["items", "size"],
                )
            }
        };
        named["name"] = if self.deviates() { NAMES[index] } else { short }.into();
        named["namespace"] = space.into();
        named["aliases"] = if self.deviates() {
            json!(["x.Older", ".Old", "Old"])
        } else {
            json!(["Old", "x.Older"])
        };
        named["doc"] = format!("Number {}", random.below(9)).into();
        named
    }

    fn field(&mut self, random: &mut Random, position: usize, space: &str) -> Value {
        let mut field = json!({"name": format!("f{position}"), "type": "double"});
        if random.below(4) == 0 {
            field["default"] = 1.5.into();
        } else {
            field["type"] = self.inner(random, space, true);
        }
        if self.deviates() {
            field["order"] = "ASCENDING".into();
            field["aliases"] = json!([]);
            field["doc"] = 7.into();
        }
        if field["default"] == 1.5 && self.deviates() {
            field["default"] = "15e-1".into();
        }
        field
    }

    fn inner(&mut self, random: &mut Random, space: &str, may_be_union: bool) -> Value {
        let mut dropped = vec![
            "name",
            "namespace",
            "doc",
            "size",
            "aliases",
            "fields",
            "symbols",
        ];
        let object = match random.below(8) {
            0 => json!({"type": "array", "items": self.inner(random, space, true)}),
            1 => {
                json!({"type": "map", "values": self.inner(random, space, true), "java-key-class": "K"})
            }
            2 => json!({"type": "int", "logicalType": "date"}),
            3 if self.deviates() => json!({"type": "string"}),
            3 => return "string".into(),
            4 if may_be_union => return json!(["null", self.inner(random, space, false)]),
            _ => return self.mention(random.below(NAMES.len()), space, false),
        };
        dropped.extend(
            ["items", "values"]
                .into_iter()
                .filter(|it| object.get(it).is_none()),
        );
        self.litter(object, &dropped)
    }
}

#[test]
fn random_avro_schemas_have_the_key_of_what_java_prints() {
    let mut keys = HashSet::new();
    for seed in 0..200 {
        let printed = key(&avro(&Author::write(seed, None)));
        let written = Author::write(seed, Some(Random(seed)));
        let text = format!("// Seed {seed}\n{written:#}");
        let schema = Schema::parse(Avro, &text, &[]).expect(&text);
        assert_eq!(key(&schema), printed, "{text}");
        for stored in [schema.canonical(), &schema.normalized()] {
            let again = Schema::parse(Avro, stored, &[]).unwrap();
            assert_eq!(again.canonical(), stored);
            assert_eq!(key(&again), printed, "{text}");
        }
        keys.insert(printed);
    }
    assert_eq!(keys.len(), 200);
}

const ORDER: &str = "{'type':'record','name':'shop.Order','doc':'d','aliases':['Sale'],'p':{'x':1,'y':2},'fields':[
    {'name':'a','type':['null',{'type':'array','items':'long'}],'default':null,'doc':'e','aliases':['z'],'order':'ignore','size':1},
    {'name':'b','type':{'type':'enum','name':'E','symbols':['X','Y'],'default':'X'}},
    {'name':'c','type':{'type':'fixed','name':'F','size':4,'logicalType':'decimal','precision':4,'scale':2}},
    {'name':'d','type':'E'},{'name':'e','type':'float','default':1},{'name':'f','type':'int','default':2},
    {'name':'g','type':{'type':'map','values':['double','null']},'default':{'k':3}}]}";

fn key_after(old: &str, new: &str) -> String {
    assert!(ORDER.contains(old), "{old}");
    let text = ORDER.replace(old, new).replace('\'', "\"");
    key(&Schema::parse(Avro, &text, &[]).unwrap())
}

#[test]
fn the_avro_key_ignores_what_java_loses() {
    for (old, new) in [
        ("'items'", "'name':'note','items'"),
        ("'items'", "'doc':'note','items'"),
        ("'type':'E'", "'type':{'type':'E','doc':'d'}"),
        ("'default':1", "'default':'1.0'"),
        ("'default':1", "'default':' +1f'"),
        // Confluent's normalized text differs in these ways.
        ("'record'", "'error'"),
        ("'name':'E'", "'name':'E','doc':''"),
        ("'ignore'", "'IGNORE'"),
        ("'default':1", "'default':1.00000001"),
        ("'k':3", "'k':3.0"),
    ] {
        assert_eq!(key_after(old, new), key_after("", ""), "{new}");
    }
}

#[test]
fn the_avro_key_has_all_that_java_keeps() {
    let mut keys = HashSet::from([key_after("", "")]);
    for (old, new) in [
        ("shop.Order", "depot.Order"),
        ("'doc':'d'", "'doc':'x'"),
        ("'doc':'e'", "'doc':'x'"),
        ("'Sale'", "'depot.Sale'"),
        ("'z'", "'y'"),
        ("'x':1,'y':2", "'y':2,'x':1"),
        ("'name':'a'", "'name':'h'"),
        (
            "'null',{'type':'array','items':'long'}",
            "{'type':'array','items':'long'},'null'",
        ),
        ("'array','items'", "'map','values'"),
        ("'long'", "'int'"),
        ("'long'", "{'type':'long','logicalType':'timestamp-millis'}"),
        ("'long'", "'long','default':[]"),
        ("'default':null,", ""),
        ("'ignore'", "'descending'"),
        ("'size':1", "'size':2"),
        ("'X','Y'", "'Y','X'"),
        ("'default':'X'", "'default':'Y'"),
        (",'default':'X'", ""),
        ("'size':4", "'size':5"),
        ("'scale':2", "'scale':3"),
        ("'type':'E'", "'type':'F'"),
        ("'type':'E'", "'type':['E']"),
        ("'default':1", "'default':1.5"),
        ("'default':2", "'default':2.0"),
        ("'default':2", "'default':'2'"),
    ] {
        assert!(keys.insert(key_after(old, new)), "{old} to {new}");
    }
}

/// Java prints the main type of a reference by name, and defines the other types of the reference
/// again.
#[test]
fn the_avro_key_does_not_depend_on_which_document_defines_a_type() {
    let id = |size: usize| json!({"type": "fixed", "name": "Id", "size": size});
    let item = record("Item", &id(1));
    let text = item.to_string();
    let key_of = |branches: Value| {
        let import = Import {
            name: "Item",
            text: &text,
        };
        key(&Schema::parse(Avro, &branches.to_string(), &[import]).unwrap())
    };
    let inlined = key(&avro(&json!([item, "Id"])));
    assert_eq!(key_of(json!(["Item", "Id"])), inlined);
    assert_eq!(key_of(json!(["Item", id(1)])), inlined);
    assert_ne!(key_of(json!(["Item", id(2)])), inlined);
    // In the first schema the map has the reference's `Id`, and in the second one the new one.
    let map = |values: Value| json!({"type": "map", "values": values});
    let array = |items: Value| json!({"type": "array", "items": items});
    assert_ne!(
        key_of(json!(["Id", map(json!("Id")), array(id(2))])),
        key_of(json!(["Id", map(id(2)), array(json!("Id"))]))
    );
}
