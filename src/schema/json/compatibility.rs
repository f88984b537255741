//! Checks, keyword by keyword, that the reader's schema is no stricter than the writer's.

use super::matching::unmatched;
use super::shape::Branches;
use super::{ANY, Combination, JsonSchema, NEVER, Rule, Typed};
use crate::comparison::Comparison;

impl JsonSchema {
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<String> {
        Comparison::run(|check| {
            Sides {
                reader: self,
                writer,
                negated: false,
            }
            .compare(check, self.root, writer.root);
        })
    }

    /// The rule for a property that the object does not declare.
    fn undeclared(&self, check: &mut Comparison, object: &Typed, name: &str) -> usize {
        for (pattern, &id) in &object.pattern_properties {
            if !check.spend(pattern.len() / 32 + name.len() + 1) {
                break;
            }
            match self.patterns.is_match(pattern, name) {
                Ok(true) => return self.follow(id),
                Ok(false) => {}
                Err(reason) => check.add_reason(&reason),
            }
        }
        // Confluent treats an object with patterns as closed to other names.
        if object.rest == ANY && !object.pattern_properties.is_empty() {
            NEVER
        } else {
            self.follow(object.rest)
        }
    }
}

struct Sides<'a> {
    reader: &'a JsonSchema,
    writer: &'a JsonSchema,
    /// Inside `not`, the two schemas have changed places.
    negated: bool,
}

impl Sides<'_> {
    fn passes(&self, check: &mut Comparison, read: usize, written: usize) -> bool {
        check.passes(|check| self.compare(check, read, written))
    }

    fn compare_at(&self, check: &mut Comparison, step: &str, read: usize, written: usize) {
        check.at(step, |check| self.compare(check, read, written));
    }

    fn compare(&self, check: &mut Comparison, read: usize, written: usize) {
        let read = self.reader.follow(read);
        let written = self.writer.follow(written);
        check.once((read * 2 + usize::from(self.negated), written), |check| {
            self.rules(check, read, written);
        });
    }

    fn rules(&self, check: &mut Comparison, read: usize, written: usize) {
        match (&self.reader.rules[read], &self.writer.rules[written]) {
            (Rule::Any, _) | (_, Rule::Never) | (Rule::Conditional(_), Rule::Conditional(_)) => {}
            (Rule::Combined(new, readers), Rule::Combined(old, writers))
                if new == old || *new == Combination::Any =>
            {
                check.unless(
                    |check| self.one_branch_suffices(check, read, written),
                    |check| self.branches(check, *new, readers, *old, writers),
                );
            }
            _ if self.one_branch_suffices(check, read, written) => {}
            (Rule::Enum(read), Rule::Enum(written)) => {
                for value in written {
                    if check.spend_on(value) && !read.contains(value) {
                        check.add_reason(&format!("the reader does not allow the value {value}"));
                    }
                }
            }
            (Rule::Not(read), Rule::Not(written)) => {
                let swapped = Sides {
                    reader: self.writer,
                    writer: self.reader,
                    negated: !self.negated,
                };
                if !swapped.passes(check, *written, *read) {
                    check.add_reason("the reader's \"not\" excludes more than the writer's");
                }
            }
            (Rule::Typed(reader), Rule::Typed(writer))
                if reader.name == writer.name
                    || (reader.name, writer.name) == ("number", "integer") =>
            {
                constraints(check, reader, writer);
                match reader.name {
                    "array" => self.array(check, reader, writer),
                    "object" => self.object(check, reader, writer),
                    _ => {}
                }
            }
            _ if self.reader.connect_bytes.contains(&read)
                && self.writer.connect_bytes.contains(&written) => {}
            (reader, writer) => check.add_reason(&format!(
                "the reader allows {}, but the writer allows {}",
                describe(reader),
                describe(writer)
            )),
        }
    }

    /// Whether one alternative of the reader, or one constraint of the writer, matches the whole
    /// other side.
    fn one_branch_suffices(&self, check: &mut Comparison, read: usize, written: usize) -> bool {
        if let Rule::Combined(Combination::Any | Combination::One, branches) =
            &self.reader.rules[read]
            && branches
                .iter()
                .any(|&branch| self.passes(check, branch, written))
        {
            return true;
        }
        matches!(&self.writer.rules[written], Rule::Combined(Combination::All, parts)
            if parts.iter().any(|&part| self.passes(check, read, part)))
    }

    fn branches(
        &self,
        check: &mut Comparison,
        new: Combination,
        read: &[usize],
        old: Combination,
        written: &[usize],
    ) {
        if new == Combination::All && read.len() > written.len() {
            return check.add_reason("the reader has more constraints than the writer");
        }
        if old != Combination::All && read.len() < written.len() {
            return check.add_reason("the reader has fewer alternatives than the writer");
        }
        let readers = Branches {
            schema: self.reader,
            ids: read,
        };
        let writers = Branches {
            schema: self.writer,
            ids: written,
        };
        let pairs_writers = written.len() <= read.len();
        let likely = if pairs_writers {
            writers.likely_partners(readers)
        } else {
            readers.likely_partners(writers)
        };
        let many = read.len().max(written.len());
        check.spend(many);
        let left = unmatched(&likely, many, &mut |item, candidate| {
            let (read, written) = if pairs_writers {
                (read[candidate], written[item])
            } else {
                (read[item], written[candidate])
            };
            check.spend(0).then(|| self.passes(check, read, written))
        });
        if let Some(index) = left {
            check.at(&format!("{}/{index}", old.keyword()), |check| {
                // The branch at the same position usually shows the cause.
                self.compare(check, read[index], written[index]);
                check.add_reason("this branch has no compatible counterpart of its own");
            });
        }
    }

    fn array(&self, check: &mut Comparison, reader: &Typed, writer: &Typed) {
        for index in 0..reader.tuple.len().max(writer.tuple.len()) {
            let item = |array: &Typed| *array.tuple.get(index).unwrap_or(&array.rest);
            self.compare_at(check, &format!("items/{index}"), item(reader), item(writer));
        }
        self.compare_at(check, "items", reader.rest, writer.rest);
    }

    fn object(&self, check: &mut Comparison, reader: &Typed, writer: &Typed) {
        for (name, &read) in &reader.properties {
            check.at(name, |check| {
                self.property(check, name, read, reader, writer);
            });
        }
        for (name, &written) in &writer.properties {
            check.at(name, |check| {
                if !reader.properties.contains_key(name) {
                    match self.reader.undeclared(check, reader, name) {
                        NEVER if self.writer.follow(written) != NEVER => check.add_reason(
                            "the reader lacks this property and allows no additional ones",
                        ),
                        read => self.compare(check, read, written),
                    }
                }
            });
        }
        self.compare_at(check, "additionalProperties", reader.rest, writer.rest);
        for (name, &read) in &reader.dependent_schemas {
            self.compare_at(
                check,
                &format!("dependencies/{name}"),
                read,
                *writer.dependent_schemas.get(name).unwrap_or(&ANY),
            );
        }
        for (name, needed) in &reader.dependent_required {
            check.at(name, |check| {
                let known = writer.dependent_required.get(name);
                for other in needed {
                    if check.spend_on(other) && !known.is_some_and(|known| known.contains(other)) {
                        check.add_reason(&format!(
                            "only the reader requires {other} with this property"
                        ));
                    }
                }
            });
        }
    }

    fn property(
        &self,
        check: &mut Comparison,
        name: &str,
        read: usize,
        reader: &Typed,
        writer: &Typed,
    ) {
        // A declared property has a rule of its own, so its index is never `ANY`.
        match writer
            .properties
            .get(name)
            .copied()
            .unwrap_or_else(|| self.writer.undeclared(check, writer, name))
        {
            ANY if self.reader.follow(read) != ANY => check.add_reason(
                "only the reader declares this property, and the writer allows any value \
                for it because its additionalProperties is not false",
            ),
            written => self.compare(check, read, written),
        }
        if reader.required.contains(name)
            && !writer.required.contains(name)
            && !self.reader.defaults.contains(&read)
        {
            check.add_reason("only the reader requires this property, and it has no default");
        }
    }
}

fn constraints(check: &mut Comparison, reader: &Typed, writer: &Typed) {
    for bound in &reader.bounds {
        let keyword = bound.keyword;
        let limit = &bound.limit;
        match writer.bounds.iter().find(|other| other.keyword == keyword) {
            Some(other) if bound.position(&other.limit).is_le() => {}
            Some(other) => check.add_reason(&format!(
                "the reader's {keyword} is {limit}, but the writer's is {}",
                other.limit
            )),
            None => check.add_reason(&format!("only the reader has {keyword}")),
        }
    }
    if let Some(factor) = &reader.multiple_of
        && writer
            .multiple_of
            .as_ref()
            .and_then(|written| written.is_multiple_of(factor))
            != Some(true)
    {
        check.add_reason(&format!("only the reader requires a multiple of {factor}"));
    }
    if let Some(pattern) = &reader.pattern
        && check.spend_on(pattern)
        && reader.pattern != writer.pattern
    {
        check.add_reason(&format!("only the reader has the pattern {pattern}"));
    }
    if reader.unique && !writer.unique {
        check.add_reason("only the reader has uniqueItems");
    }
}

fn describe(rule: &Rule) -> String {
    match rule {
        Rule::Any => "any value".to_owned(),
        Rule::Never => "no value".to_owned(),
        Rule::Enum(_) => "a list of values".to_owned(),
        Rule::Typed(typed) => format!("the type {}", typed.name),
        Rule::Combined(Combination::All, parts) => {
            format!("values that meet {} constraints", parts.len())
        }
        Rule::Combined(combination, branches) => {
            format!("{} {} alternatives", combination.keyword(), branches.len())
        }
        Rule::Same(_)
        | Rule::Not(_)
        | Rule::Conditional(_)
        | Rule::Dynamic { .. }
        | Rule::Unevaluated { .. } => "values that meet a condition".to_owned(),
    }
}
