//! Reads the bytes of a record with `apache-avro`.

use std::collections::{HashMap, HashSet};
use std::thread;

use apache_avro::error::Details;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{EnumSchema, FixedSchema, Name, RecordField, RecordSchema, UnionSchema};
use apache_avro::types::Value as Datum;
use apache_avro::{AvroResult, Schema, util};

use super::{Avro, Kind, Type};
use crate::RecordError;
use crate::limits::{Budget, DECODED_BYTES_MAX, RECORD_NESTING_MAX};

/// The library takes up to 56 KiB of stack for each level of a record, and optimisation helps
/// little. This many levels fit on the caller's stack.
const SHALLOW_LEVELS: usize = 16;
const LARGE_STACK_BYTES: usize = 16 << 20;

/// The types as the library needs them. They have no real type names, defaults or logical types,
/// because the library rejects some that Java accepts.
pub(super) struct Layout {
    definitions: Vec<Schema>,
    root: Schema,
    shallow: bool,
}

impl Avro {
    /// Uses a thread with a large stack, unless the schema is known to allow only shallow records.
    pub(super) fn read(&self, payload: &[u8]) -> Result<Datum, RecordError> {
        if let Some(Ok(Layout { shallow: true, .. })) = self.layout.get() {
            return self.read_here(payload);
        }
        thread::scope(|scope| {
            thread::Builder::new()
                .stack_size(LARGE_STACK_BYTES)
                .spawn_scoped(scope, || self.read_here(payload))
                .map_err(|error| {
                    RecordError::new(format!(
                        "cannot start a thread to decode the record: {error}"
                    ))
                })?
                .join()
                .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn read_here(&self, mut payload: &[u8]) -> Result<Datum, RecordError> {
        let layout = self.layout.get_or_init(|| self.lay_out());
        let layout = layout.as_ref().map_err(explain)?;
        let datum = GenericDatumReader::builder(&layout.root)
            .writer_schemata(layout.definitions.iter().collect())
            .and_then(|reader| reader.build()?.read_value(&mut payload))
            .map_err(|error| explain(&error))?;
        match payload.len() {
            0 => Ok(datum),
            left => Err(RecordError::new(format!(
                "{left} bytes are left over; the record may have been written with another schema"
            ))),
        }
    }

    fn lay_out(&self) -> AvroResult<Layout> {
        // These limits apply to the whole process. The library does not count the memory of unions
        // or the spare room in maps, and it counts each use of a name as a level of its own.
        util::max_allocation_bytes(DECODED_BYTES_MAX / 2);
        util::max_decode_recursion_depth(2 * (RECORD_NESTING_MAX + 1));
        let mut builder = Builder {
            types: &self.types,
            names: HashMap::new(),
        };
        // In the order of the table, the definitions nest no deeper than they do in the text.
        let mut definitions = Vec::new();
        for (id, item) in self.types.iter().enumerate() {
            if item.kind.is_named() {
                definitions.push(builder.schema(id)?);
            }
        }
        let root = builder.schema(self.root)?;
        Ok(Layout {
            definitions,
            root,
            shallow: self.is_shallow(),
        })
    }

    fn is_shallow(&self) -> bool {
        let mut level = HashSet::from([self.root]);
        for _ in 0..SHALLOW_LEVELS {
            for id in std::mem::take(&mut level) {
                match &self.types[id].kind {
                    Kind::Array(inner) | Kind::Map(inner) => level.extend([*inner]),
                    Kind::Union(branches) => level.extend(branches.values()),
                    Kind::Record(fields) => level.extend(fields.values().map(|field| field.id)),
                    _ => {}
                }
            }
        }
        level.is_empty()
    }
}

struct Builder<'a> {
    types: &'a [Type],
    names: HashMap<usize, Name>,
}

impl Builder<'_> {
    fn schema(&mut self, id: usize) -> AvroResult<Schema> {
        if let Some(name) = self.names.get(&id) {
            return Ok(Schema::Ref { name: name.clone() });
        }
        Ok(match &self.types[id].kind {
            Kind::Null => Schema::Null,
            Kind::Boolean => Schema::Boolean,
            Kind::Int => Schema::Int,
            Kind::Long => Schema::Long,
            Kind::Float => Schema::Float,
            Kind::Double => Schema::Double,
            Kind::Bytes => Schema::Bytes,
            Kind::String => Schema::String,
            Kind::Array(inner) => Schema::array(self.schema(*inner)?).build(),
            Kind::Map(inner) => Schema::map(self.schema(*inner)?).build(),
            Kind::Union(branches) => {
                let branches = branches.values().map(|&branch| self.schema(branch));
                Schema::Union(UnionSchema::new(branches.collect::<Result<_, _>>()?)?)
            }
            Kind::Fixed(size) => {
                let fixed = FixedSchema::builder().name(self.define(id)?);
                Schema::Fixed(fixed.size(*size).build())
            }
            Kind::Enum { symbols, .. } => {
                let item = EnumSchema::builder().name(self.define(id)?);
                Schema::Enum(item.symbols(vec![String::new(); symbols.len()]).build())
            }
            Kind::Record(fields) => {
                let record = RecordSchema::builder().name(self.define(id)?);
                let fields = fields.iter().map(|(name, field)| {
                    let schema = self.schema(field.id)?;
                    Ok(RecordField::builder().name(name).schema(schema).build())
                });
                Schema::Record(record.fields(fields.collect::<AvroResult<_>>()?).build())
            }
        })
    }

    fn define(&mut self, id: usize) -> AvroResult<Name> {
        let name = Name::new(format!("T{id}"))?;
        self.names.insert(id, name.clone());
        Ok(name)
    }
}

fn explain(error: &apache_avro::Error) -> RecordError {
    match error.details() {
        Details::MemoryAllocation { .. } => Budget::too_large(),
        Details::DecodeRecursionLimit { .. } => Budget::too_deep(),
        other => match std::error::Error::source(other) {
            Some(cause) if cause.is::<std::io::Error>() => {
                RecordError::new("the record ends within a value")
            }
            _ => RecordError::new(format!("the record does not match its schema: {other}")),
        },
    }
}
