//! Visits the declarations of a syntax tree, each before those that it contains.

use super::tree::{Constant, Enum, Field, File, Message, Method, Oneof, Options, Range, Service};

pub(super) enum Node<'a> {
    File(&'a mut File),
    Message(&'a mut Message),
    Field(&'a mut Field),
    Extension(&'a mut Field),
    Oneof(&'a mut Oneof),
    ExtensionRange(&'a mut Range),
    Enum(&'a mut Enum),
    Constant(&'a mut Constant),
    Service(&'a mut Service),
    Method(&'a mut Method),
}

impl Node<'_> {
    pub(super) fn name(&mut self) -> Option<&mut String> {
        match self {
            Self::File(_) | Self::ExtensionRange(_) => None,
            Self::Message(it) => Some(&mut it.name),
            Self::Field(it) | Self::Extension(it) => Some(&mut it.name),
            Self::Oneof(it) => Some(&mut it.name),
            Self::Enum(it) => Some(&mut it.name),
            Self::Constant(it) => Some(&mut it.name),
            Self::Service(it) => Some(&mut it.name),
            Self::Method(it) => Some(&mut it.name),
        }
    }

    pub(super) fn options(&mut self) -> &mut Option<Options> {
        match self {
            Self::File(it) => &mut it.options,
            Self::Message(it) => &mut it.options,
            Self::Field(it) | Self::Extension(it) => &mut it.options,
            Self::Oneof(it) => &mut it.options,
            Self::ExtensionRange(it) => &mut it.options,
            Self::Enum(it) => &mut it.options,
            Self::Constant(it) => &mut it.options,
            Self::Service(it) => &mut it.options,
            Self::Method(it) => &mut it.options,
        }
    }

    /// The message that defines the options of this kind of declaration.
    pub(super) fn options_type(&self) -> &'static str {
        match self {
            Self::File(_) => "google.protobuf.FileOptions",
            Self::Message(_) => "google.protobuf.MessageOptions",
            Self::Field(_) | Self::Extension(_) => "google.protobuf.FieldOptions",
            Self::Oneof(_) => "google.protobuf.OneofOptions",
            Self::ExtensionRange(_) => "google.protobuf.ExtensionRangeOptions",
            Self::Enum(_) => "google.protobuf.EnumOptions",
            Self::Constant(_) => "google.protobuf.EnumValueOptions",
            Self::Service(_) => "google.protobuf.ServiceOptions",
            Self::Method(_) => "google.protobuf.MethodOptions",
        }
    }
}

pub(super) struct Place {
    /// The full name of the enclosing package, message or service. A constant has the scope of its
    /// enum.
    pub(super) scope: String,
    /// The path of the declaration, as in `SourceCodeInfo`.
    pub(super) path: Vec<i32>,
}

impl Place {
    pub(super) fn full_name(&self, name: &str) -> String {
        format!("{}.{name}", self.scope)
    }

    /// `part` continues the path within the declaration.
    pub(super) fn fault(&self, part: &[i32], reason: String) -> Fault {
        Fault {
            path: [&self.path, part].concat(),
            reason,
        }
    }
}

/// An error in a declaration.
pub(super) struct Fault {
    pub(super) path: Vec<i32>,
    pub(super) reason: String,
}

type Visited = Result<(), Fault>;

/// Stops at the first fault.
pub(super) fn walk(file: &mut File, visit: &mut dyn FnMut(&Place, Node<'_>) -> Visited) -> Visited {
    let place = Place {
        scope: file.scope(),
        path: Vec::new(),
    };
    Walker { place, visit }.file(file)
}

/// Like [`walk`], for a visit that cannot fail.
pub(super) fn change(file: &mut File, visit: &mut dyn FnMut(&Place, Node<'_>)) {
    _ = walk(file, &mut |place, node| {
        visit(place, node);
        Ok(())
    });
}

struct Walker<'a> {
    place: Place,
    visit: &'a mut dyn FnMut(&Place, Node<'_>) -> Visited,
}

impl Walker<'_> {
    fn node(&mut self, node: Node<'_>) -> Visited {
        (self.visit)(&self.place, node)
    }

    /// `tag` is the number that `descriptor.proto` gives to the list.
    fn each<T>(
        &mut self,
        tag: i32,
        list: &mut [T],
        step: fn(&mut Self, &mut T) -> Visited,
    ) -> Visited {
        for (index, item) in (0..).zip(list) {
            let scope_length = self.place.scope.len();
            self.place.path.extend([tag, index]);
            step(self, item)?;
            self.place.path.truncate(self.place.path.len() - 2);
            self.place.scope.truncate(scope_length);
        }
        Ok(())
    }

    fn file(&mut self, file: &mut File) -> Visited {
        self.node(Node::File(file))?;
        self.each(4, &mut file.messages, Self::message)?;
        self.each(5, &mut file.enums, Self::enumeration)?;
        self.each(6, &mut file.services, Self::service)?;
        self.each(7, &mut file.extensions, Self::extension)
    }

    fn message(&mut self, message: &mut Message) -> Visited {
        self.node(Node::Message(message))?;
        self.place.scope.extend([".", &message.name]);
        self.each(2, &mut message.fields, |this, it| {
            this.node(Node::Field(it))
        })?;
        self.each(3, &mut message.messages, Self::message)?;
        self.each(4, &mut message.enums, Self::enumeration)?;
        self.each(5, &mut message.extension_ranges, |this, it| {
            this.node(Node::ExtensionRange(it))
        })?;
        self.each(6, &mut message.extensions, Self::extension)?;
        self.each(8, &mut message.oneofs, |this, it| {
            this.node(Node::Oneof(it))
        })
    }

    fn extension(&mut self, field: &mut Field) -> Visited {
        self.node(Node::Extension(field))
    }

    fn enumeration(&mut self, item: &mut Enum) -> Visited {
        self.node(Node::Enum(item))?;
        self.each(2, &mut item.constants, |this, it| {
            this.node(Node::Constant(it))
        })
    }

    fn service(&mut self, service: &mut Service) -> Visited {
        self.node(Node::Service(service))?;
        self.place.scope.extend([".", &service.name]);
        self.each(2, &mut service.methods, |this, it| {
            this.node(Node::Method(it))
        })
    }
}
