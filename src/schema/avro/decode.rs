//! Shows an Avro record as JSON.

use indexmap::IndexMap;
use serde_json::{Map, Value};

use super::{Avro, Field, Kind, Logical, Type, tagged};
use crate::limits::Budget;
use crate::varint::{read_length, read_signed, take};
use crate::{RecordError, scalar};

type Decoded = Result<Value, RecordError>;

impl Avro {
    pub(crate) fn decode(&self, payload: &[u8]) -> Decoded {
        let mut decoder = Decoder {
            types: &self.types,
            rest: payload,
            budget: Budget::default(),
        };
        let root = &self.types[self.root];
        // Confluent's serializers write a record of type `bytes` without its length.
        let value = if matches!(root.kind, Kind::Bytes) {
            decoder.bytes(root, payload.len())
        } else {
            decoder.value(self.root, 0)
        }?;
        match decoder.rest.len() {
            0 => Ok(value),
            left => Err(RecordError::new(format!(
                "{left} bytes are left over; the record may have been written with another schema"
            ))),
        }
    }
}

struct Decoder<'a> {
    types: &'a [Type],
    rest: &'a [u8],
    budget: Budget,
}

impl Decoder<'_> {
    fn value(&mut self, id: usize, depth: usize) -> Decoded {
        self.budget.value(depth)?;
        let item = &self.types[id];
        match &item.kind {
            Kind::Null => Ok(Value::Null),
            Kind::Boolean => self.chunk().and_then(|[byte]| match byte {
                0 | 1 => Ok(Value::Bool(byte == 1)),
                _ => Err(RecordError::new(format!("{byte} is not a boolean"))),
            }),
            Kind::Int | Kind::Long => self.integer(item),
            Kind::Float => self
                .chunk()
                .map(|bytes| scalar::show_float(f32::from_le_bytes(bytes))),
            Kind::Double => self
                .chunk()
                .map(|bytes| scalar::show_double(f64::from_le_bytes(bytes))),
            Kind::Bytes => read_length(&mut self.rest).and_then(|length| self.bytes(item, length)),
            Kind::Fixed(length) => self.bytes(item, *length),
            Kind::String => self.string().map(Value::String),
            Kind::Enum { symbols, .. } => {
                let symbol = &symbols[self.index(symbols.len(), "the enum has no symbol")?];
                self.budget
                    .spend(symbol.len())
                    .map(|()| symbol.as_str().into())
            }
            Kind::Array(inner) => {
                let mut items = Vec::new();
                self.blocks(&mut |this| {
                    items.push(
                        this.value(*inner, depth + 1)
                            .map_err(|error| error.within(&items.len()))?,
                    );
                    Ok(())
                })
                .map(|()| Value::Array(items))
            }
            Kind::Map(inner) => {
                let mut members = Map::new();
                self.blocks(&mut |this| {
                    let key = this.string()?;
                    let value = this
                        .value(*inner, depth + 1)
                        .map_err(|error| error.within(&key))?;
                    members.insert(key, value);
                    Ok(())
                })
                .map(|()| Value::Object(members))
            }
            Kind::Union(branches) => self.union(branches, depth),
            Kind::Record(fields) => self.record(fields, depth),
        }
    }

    fn chunk<const N: usize>(&mut self) -> Result<[u8; N], RecordError> {
        take(&mut self.rest, N).map(|bytes| std::array::from_fn(|index| bytes[index]))
    }

    fn index(&mut self, count: usize, problem: &str) -> Result<usize, RecordError> {
        match read_length(&mut self.rest)? {
            index if index < count => Ok(index),
            index => Err(RecordError::new(format!("{problem} {index}"))),
        }
    }

    fn integer(&mut self, item: &Type) -> Decoded {
        let number = read_signed(&mut self.rest)?;
        match (&item.kind, item.logical) {
            (Kind::Int, _) if i32::try_from(number).is_err() => {
                Err(RecordError::new(format!("{number} does not fit an int")))
            }
            (_, Some(Logical::Time(time))) => Ok(time
                .show(number)
                .map_or_else(|| number.into(), Value::String)),
            _ => Ok(number.into()),
        }
    }

    fn string(&mut self) -> Result<String, RecordError> {
        let length = read_length(&mut self.rest)?;
        let bytes = take(&mut self.rest, length)?;
        self.budget.spend(length)?;
        String::from_utf8(bytes.to_vec()).map_err(|_| RecordError::new("the string is not UTF-8"))
    }

    fn bytes(&mut self, item: &Type, length: usize) -> Decoded {
        let bytes = take(&mut self.rest, length)?;
        self.budget.spend(length * 2)?;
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

    fn blocks(
        &mut self,
        item: &mut dyn FnMut(&mut Self) -> Result<(), RecordError>,
    ) -> Result<(), RecordError> {
        loop {
            let count = read_signed(&mut self.rest)?;
            if count == 0 {
                return Ok(());
            }
            // A negative count is followed by the size of the block.
            if count < 0 {
                read_length(&mut self.rest)?;
            }
            for _ in 0..count.unsigned_abs() {
                item(self)?;
            }
        }
    }

    fn record(&mut self, fields: &IndexMap<String, Field>, depth: usize) -> Decoded {
        let mut members = Map::new();
        for (name, field) in fields {
            self.budget.spend(name.len())?;
            members.insert(
                name.clone(),
                self.value(field.id, depth + 1)
                    .map_err(|error| error.within(name))?,
            );
        }
        Ok(Value::Object(members))
    }

    /// Names the branch only if the plain value could be mistaken for another one.
    fn union(&mut self, branches: &IndexMap<String, usize>, depth: usize) -> Decoded {
        let id = branches[self.index(branches.len(), "the union has no branch")?];
        let name = &self.types[id].name;
        self.budget.spend(branches.len() + name.len())?;
        // The name may add a level of nesting.
        let value = self.value(id, depth + 1)?;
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
