//! Interprets the options of a file by their definitions, so that every spelling of a value has one
//! canonical text.
//!
//! An option that has no definition, or that does not match it, is kept as text. Only custom
//! options need the schema's descriptor pool.

use prost::Message as _;
use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::{
    Cardinality, DescriptorPool, DynamicMessage, ExtensionDescriptor, FieldDescriptor, Kind,
    MessageDescriptor, ReflectMessage, Value,
};

use super::literal::{assignments, check_size};
use super::names::DeclarationKind;
use super::tree::{Field, File, Options};
use super::walk::{Fault, Node, walk};
use super::{Protobuf, pool, undefined};

/// `file` is a copy of the schema's own file.
pub(super) fn interpret(file: &mut File, schema: &Protobuf) -> Result<(), Fault> {
    let mut size = 0;
    walk(file, &mut |place, mut node| {
        if let Node::Field(field) | Node::Extension(field) = &mut node
            && let Some(name) = usual_alias(field, schema)
        {
            field.default_value = Some(name);
        }
        if node.options().is_none() {
            return Ok(());
        }
        let interpreter = Interpreter {
            schema,
            scope: match &node {
                Node::Message(message) => place.full_name(&message.name),
                _ => place.scope.clone(),
            },
            options_type: node.options_type(),
        };
        let options = node.options().get_or_insert_default();
        let fail = |reason| place.fault(&[], reason);
        interpreter.run(options).map_err(fail)?;
        // The option of a map's entry type is not printed, but the map itself takes more space than
        // that option.
        size += options.defined.iter().map(String::len).sum::<usize>();
        check_size(size).map_err(fail)
    })
}

/// If the default of `field` is a constant with aliases, the name under which records show it.
fn usual_alias(field: &Field, schema: &Protobuf) -> Option<String> {
    let default = field.default_value.as_deref()?;
    if schema.names.get(&field.type_name)?.kind != DeclarationKind::EnumWithAliases {
        return None;
    }
    let item = schema
        .pool()
        .ok()?
        .get_enum_by_name(&field.type_name[1..])?;
    let usual = item.get_value(pool::constant(&item, default)?.number())?;
    Some(pool::declared(usual.name()).to_owned())
}

struct Interpreter<'a> {
    schema: &'a Protobuf,
    scope: String,
    options_type: &'static str,
}

impl Interpreter<'_> {
    fn run(&self, options: &mut Options) -> Result<(), String> {
        const UNINTERPRETED_OPTION: u32 = 999;
        let descriptor = DescriptorPool::global()
            .get_message_by_name(self.options_type)
            .ok_or("this declaration cannot have options")?;
        let mut standard = decode(descriptor, &options.encoded)?;
        let mut others = Vec::new();
        for field in standard.take_unknown_fields() {
            field.encode(&mut others);
        }
        let written = std::mem::take(&mut options.written);
        let is_custom = |option: &UninterpretedOption| {
            let first = option.name.first();
            first.is_some_and(|part| part.is_extension && self.extension_name(part).is_some())
        };
        let mut custom = None;
        if !others.is_empty() || written.iter().any(is_custom) {
            let pool = self.schema.pool().ok();
            let descriptor = pool.and_then(|pool| pool.get_message_by_name(self.options_type));
            custom = descriptor.map(|it| decode(it, &others)).transpose()?;
        }
        let mut kept = Vec::new();
        for option in &written {
            let target = match &mut custom {
                Some(custom) if is_custom(option) => custom,
                _ => &mut standard,
            };
            if self.set(target, option).is_none() {
                kept.push(option);
            }
        }
        standard.clear_field_by_number(UNINTERPRETED_OPTION);
        options.undefined = undefined::assignments(&kept)?;
        options.defined = assignments(&standard)?;
        options.encoded = standard.encode_to_vec();
        if let Some(custom) = custom {
            // The text says what a reader of the descriptor sees.
            let bytes = custom.encode_to_vec();
            let read = decode(custom.descriptor(), &bytes)?;
            options.defined.extend(assignments(&read)?);
            options.encoded.extend(bytes);
        }
        Ok(())
    }

    /// The full name, without its leading dot.
    fn extension_name(&self, part: &NamePart) -> Option<&str> {
        let Protobuf { names, own, .. } = self.schema;
        let (name, _) = names.resolve(
            *own,
            &self.scope,
            &part.name_part,
            &[DeclarationKind::Extension],
        )?;
        Some(&name[1..])
    }

    fn step(&self, message: &MessageDescriptor, part: &NamePart) -> Option<Step> {
        if !part.is_extension {
            let field = pool::field(message, &part.name_part);
            return field
                .filter(|it| pool::declared(it.name()) == part.name_part)
                .map(Step::Field);
        }
        let extension = message
            .parent_pool()
            .get_extension_by_name(self.extension_name(part)?)?;
        (extension.containing_message() == *message).then_some(Step::Extension(extension))
    }

    /// Changes nothing if the option does not match its definition, or is set already.
    fn set(&self, options: &mut DynamicMessage, option: &UninterpretedOption) -> Option<()> {
        let mut steps = Vec::new();
        let mut holder = Some(options.descriptor());
        for part in &option.name {
            let step = self.step(&holder?, part)?;
            holder = step
                .kind()
                .as_message()
                .filter(|_| !step.is_repeated())
                .cloned();
            steps.push(step);
        }
        let last = steps.pop()?;
        let value = value(option, &last.kind())?;
        let mut message = options;
        for step in &steps {
            message = step.value_in(message).as_message_mut()?;
        }
        if !last.is_repeated() && last.is_set_in(message) {
            return None;
        }
        match last.value_in(message) {
            Value::List(items) => items.push(value),
            Value::Map(entries) => {
                let entry = value.as_message()?;
                let key = entry.get_field_by_number(1)?.into_owned().into_map_key()?;
                entries.insert(key, entry.get_field_by_number(2)?.into_owned());
            }
            single => *single = value,
        }
        Some(())
    }
}

fn decode(descriptor: MessageDescriptor, bytes: &[u8]) -> Result<DynamicMessage, String> {
    DynamicMessage::decode(descriptor, bytes)
        .map_err(|error| format!("an option is invalid: {error}"))
}

/// One part of an option's name.
enum Step {
    Field(FieldDescriptor),
    Extension(ExtensionDescriptor),
}

impl Step {
    fn kind(&self) -> Kind {
        match self {
            Self::Field(it) => it.kind(),
            Self::Extension(it) => it.kind(),
        }
    }

    fn is_repeated(&self) -> bool {
        let cardinality = match self {
            Self::Field(it) => it.cardinality(),
            Self::Extension(it) => it.cardinality(),
        };
        cardinality == Cardinality::Repeated
    }

    fn is_set_in(&self, message: &DynamicMessage) -> bool {
        match self {
            Self::Field(it) => message.has_field(it),
            Self::Extension(it) => message.has_extension(it),
        }
    }

    fn value_in<'a>(&self, message: &'a mut DynamicMessage) -> &'a mut Value {
        match self {
            Self::Field(it) => message.get_field_mut(it),
            Self::Extension(it) => message.get_extension_mut(it),
        }
    }
}

#[expect(
    clippy::cast_precision_loss,
    clippy::cast_possible_truncation,
    reason = "a compiler also rounds a number to the type of its option"
)]
fn value(option: &UninterpretedOption, kind: &Kind) -> Option<Value> {
    let negative = option.negative_int_value.map(i128::from);
    let integer = option.positive_int_value.map(i128::from).or(negative);
    let name = option.identifier_value.as_deref();
    let number = option.double_value.or_else(|| integer.map(|it| it as f64));
    // The names are `inf` and `nan`.
    let float = number.or_else(|| name?.parse().ok());
    Some(match kind {
        Kind::Bool => Value::Bool(name?.parse().ok()?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer?.try_into().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer?.try_into().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer?.try_into().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer?.try_into().ok()?),
        Kind::Float => Value::F32(float? as f32),
        Kind::Double => Value::F64(float?),
        Kind::String => Value::String(String::from_utf8(option.string_value.clone()?).ok()?),
        Kind::Bytes => Value::Bytes(option.string_value.clone()?.into()),
        Kind::Enum(item) => Value::EnumNumber(pool::constant(item, name?)?.number()),
        Kind::Message(message) => {
            let text = option.aggregate_value.as_deref()?;
            Value::Message(DynamicMessage::parse_text_format(message.clone(), text).ok()?)
        }
    })
}
