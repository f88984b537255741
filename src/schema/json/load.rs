//! Reads a JSON Schema and its imports, and decides which tables of rules it needs.

use std::rc::Rc;

use url::Url;

use super::JsonSchema;
use super::parse::{Purpose, Table, table};
use super::resolve::{Ids, Index, Place};
use crate::digits::Digits;
use crate::document::Document;
use crate::{Import, SchemaError};

impl JsonSchema {
    /// Returns the schema and its canonical text.
    pub(crate) fn parse(text: &str, imports: &[Import<'_>]) -> Result<(Self, String), SchemaError> {
        let mut documents = vec![Document::parse(text)?];
        for import in imports {
            documents
                .push(Document::parse(import.text).map_err(|error| error.in_import(import.name))?);
        }
        let mut digits = Digits::default();
        for document in &documents {
            document.add_digits_to(&mut digits)?;
        }
        let sources = Sources {
            documents: &documents,
            imports,
            digits: &digits,
        };
        let schema = sources
            .schema(Ids::Specified)
            .or_else(|error| sources.schema(Ids::Lenient).map_err(|_| error))?;
        Ok((schema, documents[0].root.to_string()))
    }
}

struct Sources<'a> {
    /// The schema's own document, and then one for each import.
    documents: &'a [Document<'a>],
    imports: &'a [Import<'a>],
    digits: &'a Digits,
}

impl Sources<'_> {
    fn schema(&self, ids: Ids) -> Result<JsonSchema, SchemaError> {
        // A comparison must judge the canonical text that will be stored, and that has the rounded
        // numbers.
        let Table {
            mut schema,
            has_simplified,
        } = self.table(ids, Purpose::Comparison, &Digits::default())?;
        if has_simplified || self.digits.is_any_rounded() {
            let exact = self.table(ids, Purpose::Validation, self.digits);
            schema.for_validation = Some(Box::new(exact.map(|table| table.schema)));
        }
        Ok(schema)
    }

    fn table(&self, ids: Ids, purpose: Purpose, digits: &Digits) -> Result<Table, SchemaError> {
        let (index, root) = index(self.documents, self.imports, ids)
            .map_err(|reason| SchemaError::whole(&reason))?;
        table(index, root, purpose, digits).map_err(|(document, fault)| {
            let error = self.documents[document].locate(&fault);
            match document {
                0 => error,
                _ => error.in_import(self.imports[document - 1].name),
            }
        })
    }
}

fn index<'a>(
    documents: &'a [Document<'_>],
    imports: &[Import<'_>],
    ids: Ids,
) -> Result<(Index<'a>, Place<'a>), String> {
    let place = |document: usize, base| Place::root(&documents[document].root, document, base, ids);
    let root = place(
        0,
        Rc::new(Url::parse("schema:///").map_err(|error| error.to_string())?),
    );
    let mut index = Index::default();
    index.name(root.base.as_str(), &root)?;
    index.scan(&root)?;
    for (document, import) in (1..).zip(imports) {
        let address = root
            .join(import.name)
            .map_or_else(|| Rc::clone(&root.base), Rc::new);
        let place = place(document, Rc::clone(&address));
        for name in [import.name, address.as_str(), place.base.as_str()] {
            index.name(name, &place)?;
        }
        index.scan(&place)?;
    }
    Ok((index, root))
}
