//! Avro's schema resolution, with the verdicts of the Java library's `SchemaCompatibility`.

use indexmap::IndexMap;

use super::{Avro, Field, Kind, Type, split_name};
use crate::comparison::Comparison;

impl Avro {
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        Comparison::run(|check| {
            Sides {
                reader: &self.types,
                writer: &writer.types,
            }
            .compare(check, self.root, writer.root);
        })
    }
}

struct Sides<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
}

impl Sides<'_> {
    fn compare(&self, check: &mut Comparison, read: usize, written: usize) {
        let (reader, writer) = (&self.reader[read], &self.writer[written]);
        check.once((read, written), |check| {
            match (&reader.kind, &writer.kind) {
                (_, Kind::Union(branches)) => {
                    for &branch in branches.values() {
                        self.compare(check, read, branch);
                    }
                }
                (Kind::Union(branches), _) => {
                    if !check.spend(branches.len() * (1 + writer.name.len() / 100)) {
                        return;
                    }
                    let mut candidates = branches
                        .values()
                        .copied()
                        .filter(|&branch| corresponds(&self.reader[branch], writer));
                    let Some(first) = candidates.next() else {
                        return check.reject(&format!(
                            "the reader's union has no branch for the writer's {}",
                            describe(writer)
                        ));
                    };
                    if !candidates
                        .any(|branch| check.passes(|check| self.compare(check, branch, written)))
                    {
                        self.compare(check, first, written);
                    }
                }
                _ if !corresponds(reader, writer) => check.reject(&format!(
                    "the reader's {} cannot read the writer's {}",
                    describe(reader),
                    describe(writer)
                )),
                (Kind::Array(read), Kind::Array(written)) => {
                    check.at("items", |check| self.compare(check, *read, *written));
                }
                (Kind::Map(read), Kind::Map(written)) => {
                    check.at("values", |check| self.compare(check, *read, *written));
                }
                (Kind::Fixed(read), Kind::Fixed(written)) if read != written => check.reject(
                    &format!("the reader's size is {read}, but the writer's is {written}"),
                ),
                (
                    Kind::Enum {
                        symbols: read,
                        has_default: false,
                    },
                    Kind::Enum { symbols, .. },
                ) => {
                    for symbol in symbols {
                        if check.spend_on(symbol) && !read.contains(symbol) {
                            check.reject(&format!(
                                "the reader's enum has neither the symbol {symbol} nor a default"
                            ));
                        }
                    }
                }
                (Kind::Record(read), Kind::Record(written)) => {
                    for (name, field) in read {
                        check.at(name, |check| self.field(check, name, field, written));
                    }
                }
                _ => {}
            }
        });
    }

    fn field(
        &self,
        check: &mut Comparison,
        name: &str,
        field: &Field,
        written: &IndexMap<String, Field>,
    ) {
        let names = field
            .aliases
            .iter()
            .map(String::as_str)
            .filter(|&alias| alias != name)
            .chain([name]);
        let mut sources = names
            .take_while(|name| check.spend_on(name))
            .filter_map(|name| written.get(name));
        match (sources.next(), sources.next()) {
            (Some(source), None) => self.compare(check, field.id, source.id),
            (Some(_), Some(_)) => {
                check.reject("the name and aliases match several of the writer's fields");
            }
            (None, _) if field.default.is_some() => {}
            (None, _) => {
                check.reject("the writer lacks this field, and the reader has no default for it");
            }
        }
    }
}

/// Whether the kinds and the names match, regardless of what the types contain.
fn corresponds(reader: &Type, writer: &Type) -> bool {
    match (&reader.kind, &writer.kind) {
        (Kind::Long, Kind::Int)
        | (Kind::Float, Kind::Int | Kind::Long)
        | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (Kind::Bytes, Kind::String)
        | (Kind::String, Kind::Bytes) => true,
        (read, written) => {
            std::mem::discriminant(read) == std::mem::discriminant(written)
                && (split_name(&reader.name, "").1 == split_name(&writer.name, "").1
                    || reader.aliases.contains(&writer.name))
        }
    }
}

fn describe(item: &Type) -> String {
    let keyword = match item.kind {
        Kind::Record(_) => "record ",
        Kind::Enum { .. } => "enum ",
        Kind::Fixed(_) => "fixed ",
        _ => "",
    };
    [keyword, &item.name].concat()
}
