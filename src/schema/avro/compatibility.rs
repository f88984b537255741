//! Avro's schema resolution, with the verdicts of the Java library's `SchemaCompatibility`.
//!
//! That class relies on Java's parser to reject a default that does not fit its type. Here such a
//! default does not count.

use std::collections::HashMap;

use indexmap::IndexMap;

use super::{Avro, Field, Kind, Type, defaults, split_name};
use crate::comparison::Comparison;

impl Avro {
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        Comparison::run(|check| {
            Sides {
                reader: &self.types,
                writer: &writer.types,
                by_name: by_name(&self.types),
            }
            .compare(check, self.root, writer.root);
        })
    }
}

struct Sides<'a> {
    reader: &'a [Type],
    writer: &'a [Type],
    /// The reader's named types by their short names and by their aliases.
    by_name: HashMap<&'a str, Vec<usize>>,
}

fn by_name(types: &[Type]) -> HashMap<&str, Vec<usize>> {
    let mut index: HashMap<_, Vec<_>> = HashMap::new();
    for (id, item) in types.iter().enumerate() {
        if item.kind.is_named() {
            let aliases = item.aliases.iter().map(String::as_str);
            for name in aliases.chain([split_name(&item.name, "").1]) {
                index.entry(name).or_default().push(id);
            }
        }
    }
    index
}

impl Sides<'_> {
    fn compare(&self, check: &mut Comparison, read: usize, written: usize) {
        let reader = &self.reader[read];
        let writer = &self.writer[written];
        check.once((read, written), |check| {
            match (&reader.kind, &writer.kind) {
                (_, Kind::Union(branches)) => {
                    for &branch in branches.values() {
                        self.compare(check, read, branch);
                    }
                }
                (Kind::Union(branches), _) => self.union(check, branches, written),
                _ if !corresponds(reader, writer) => check.add_reason(&format!(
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
                (Kind::Fixed(read), Kind::Fixed(written)) if read != written => check.add_reason(
                    &format!("the reader's size is {read}, but the writer's is {written}"),
                ),
                (
                    Kind::Enum {
                        symbols: read,
                        default: None,
                    },
                    Kind::Enum { symbols, .. },
                ) => {
                    for symbol in symbols {
                        if check.spend_on(symbol) && !read.contains(symbol) {
                            check.add_reason(&format!(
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

    /// Some branch of the reader's union must read the writer's type.
    fn union(&self, check: &mut Comparison, branches: &IndexMap<String, usize>, written: usize) {
        let writer = &self.writer[written];
        if !check.spend_on(&writer.name) {
            return;
        }
        // Thousands of branches can have one short name, so the branch with the same full name goes
        // first.
        let namesake = branches.get(&writer.name).copied();
        let likeliest = namesake
            .filter(|&branch| corresponds(&self.reader[branch], writer))
            .or_else(|| self.candidates(check, branches, writer).first().copied());
        let Some(likeliest) = likeliest else {
            return check.add_reason(&format!(
                "the reader's union has no branch for the writer's {}",
                describe(writer)
            ));
        };
        let has_other = |check: &mut Comparison| {
            let candidates = self.candidates(check, branches, writer);
            candidates
                .into_iter()
                .any(|branch| check.passes(|check| self.compare(check, branch, written)))
        };
        check.unless(has_other, |check| self.compare(check, likeliest, written));
    }

    /// The branches that correspond to the writer's type, in the order of the union.
    fn candidates(
        &self,
        check: &mut Comparison,
        branches: &IndexMap<String, usize>,
        writer: &Type,
    ) -> Vec<usize> {
        let called = |name: &str| self.by_name.get(name).map_or(&[][..], Vec::as_slice);
        let by_short_name = called(split_name(&writer.name, "").1);
        let by_alias = called(&writer.name);
        let is_index_shorter =
            writer.kind.is_named() && by_short_name.len() + by_alias.len() < branches.len();
        let mut positions = Vec::new();
        if is_index_shorter {
            let names = by_short_name.iter().chain(by_alias);
            let names = names.map(|&id| &self.reader[id].name);
            for name in names.take_while(|name| check.spend_on(name)) {
                positions.extend(branches.get_index_of(name));
            }
            positions.sort_unstable();
        } else if check.spend(branches.len() * (1 + writer.name.len() / 100)) {
            positions.extend(0..branches.len());
        }
        positions
            .into_iter()
            .map(|position| branches[position])
            .filter(|&branch| corresponds(&self.reader[branch], writer))
            .collect()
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
                check.add_reason("the name and aliases match several of the writer's fields");
            }
            (None, _) if defaults::is_usable(self.reader, field, check) => {}
            (None, _) if field.default.is_some() => check.add_reason(&format!(
                "the writer lacks this field, and the reader's default does not fit its type {}; \
                correct the default or the type",
                self.reader[field.id].name
            )),
            (None, _) => {
                check.add_reason(
                    "the writer lacks this field, and the reader has no default for it",
                );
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
