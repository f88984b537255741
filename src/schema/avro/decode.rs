//! Shows an Avro record as JSON.

use apache_avro::types::Value as Datum;
use indexmap::IndexMap;
use serde_json::{Map, Value};

use super::{Avro, Kind, Logical, Type, tagged};
use crate::limits::Budget;
use crate::{RecordError, scalar};

type Shown = Result<Value, RecordError>;

impl Avro {
    pub(crate) fn decode(&self, payload: &[u8]) -> Shown {
        let mut converter = Converter {
            types: &self.types,
            budget: Budget::default(),
        };
        let root = &self.types[self.root];
        // Confluent's serializers write a record of type `bytes` without its length.
        if matches!(root.kind, Kind::Bytes) {
            return converter.bytes(root, payload);
        }
        converter.value(self.root, self.read(payload)?, 0)
    }
}

struct Converter<'a> {
    types: &'a [Type],
    budget: Budget,
}

impl Converter<'_> {
    fn value(&mut self, id: usize, datum: Datum, depth: usize) -> Shown {
        self.budget.value(depth)?;
        let item = &self.types[id];
        match (datum, &item.kind) {
            (Datum::Null, _) => Ok(Value::Null),
            (Datum::Boolean(flag), _) => Ok(flag.into()),
            (Datum::Int(number), _) => Ok(integer(item, number.into())),
            (Datum::Long(number), _) => Ok(integer(item, number)),
            (Datum::Float(number), _) => Ok(scalar::show_float(number)),
            (Datum::Double(number), _) => Ok(scalar::show_double(number)),
            (Datum::Bytes(bytes) | Datum::Fixed(_, bytes), _) => self.bytes(item, &bytes),
            (Datum::String(text), _) => self.text(text),
            (Datum::Enum(index, _), Kind::Enum { symbols, .. }) => {
                self.text(symbols[index as usize].clone())
            }
            (Datum::Array(items), Kind::Array(inner)) => items
                .into_iter()
                .map(|item| self.value(*inner, item, depth + 1))
                .collect(),
            (Datum::Map(entries), Kind::Map(inner)) => {
                // The library does not keep the order of the keys.
                let mut entries: Vec<_> = entries.into_iter().collect();
                entries.sort_unstable_by(|one, other| one.0.cmp(&other.0));
                let members = entries.into_iter().map(|(key, datum)| (key, *inner, datum));
                self.object(members, depth)
            }
            (Datum::Record(values), Kind::Record(fields)) => {
                let members = fields
                    .iter()
                    .zip(values)
                    .map(|((name, field), (_, datum))| (name.clone(), field.id, datum));
                self.object(members, depth)
            }
            (Datum::Union(index, inner), Kind::Union(branches)) => {
                self.union(branches, branches[index as usize], *inner, depth)
            }
            _ => Err(RecordError::new(format!(
                "the value is not of type {}",
                item.name
            ))),
        }
    }

    fn text(&mut self, text: String) -> Shown {
        self.budget.spend(text.len()).map(|()| text.into())
    }

    fn bytes(&mut self, item: &Type, bytes: &[u8]) -> Shown {
        self.budget.spend(bytes.len() * 2)?;
        match (item.logical, uuid::Uuid::from_slice(bytes)) {
            (Some(Logical::Decimal { scale, .. }), _) => {
                self.budget.spend(scale)?;
                scalar::show_decimal(bytes, scale).ok_or_else(|| {
                    RecordError::new(format!(
                        "the decimal exceeds the limit of {} digits",
                        scalar::DIGITS_MAX
                    ))
                })
            }
            (Some(Logical::Uuid), Ok(uuid)) => Ok(uuid.to_string().into()),
            _ => Ok(scalar::show_bytes(bytes)),
        }
    }

    fn object(
        &mut self,
        members: impl Iterator<Item = (String, usize, Datum)>,
        depth: usize,
    ) -> Shown {
        let mut shown = Map::new();
        for (name, id, datum) in members {
            self.budget.spend(name.len())?;
            shown.insert(name, self.value(id, datum, depth + 1)?);
        }
        Ok(Value::Object(shown))
    }

    /// Names the branch only if the plain value could be mistaken for another one.
    fn union(
        &mut self,
        branches: &IndexMap<String, usize>,
        id: usize,
        datum: Datum,
        depth: usize,
    ) -> Shown {
        let name = &self.types[id].name;
        self.budget.spend(branches.len() + name.len())?;
        // The name may add a level of nesting.
        let value = self.value(id, datum, depth + 1)?;
        let ambiguous = tagged(branches, &value).is_some()
            || (name == "float" && branches.contains_key("double"))
            || branches
                .values()
                .any(|&other| other != id && could_mean(&self.types[other], &value));
        Ok(if ambiguous {
            Value::from_iter([(name.as_str(), value)])
        } else {
            value
        })
    }
}

fn integer(item: &Type, number: i64) -> Value {
    match item.logical {
        Some(Logical::Time(time)) => time
            .show(number)
            .map_or_else(|| number.into(), Value::String),
        _ => number.into(),
    }
}

fn could_mean(item: &Type, value: &Value) -> bool {
    match (&item.kind, value) {
        (Kind::Record(_) | Kind::Map(_), Value::Object(_))
        | (Kind::String | Kind::Bytes | Kind::Fixed(_), Value::String(_)) => true,
        (Kind::Enum { symbols, .. }, Value::String(text)) => symbols.contains(text),
        (Kind::Float | Kind::Double, Value::String(_)) => scalar::double(value).is_ok(),
        (_, Value::String(_) | Value::Number(_)) => item.logical.is_some(),
        _ => false,
    }
}
