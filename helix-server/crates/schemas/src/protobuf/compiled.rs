//! A `.proto` file for the registry. Java sends text, and most other clients send a descriptor in Base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, ReflectMessage, Value};

use super::descriptor_text::{Leniency, Order, print};
use super::files::{self, Detail, ROOT};
use super::indexes::{Client, Counted, Indexes, arranged};
use super::{syntax, tree};
use crate::cost::{Cost, MAX_SYNTAX_BYTES};
use crate::source::{SchemaError, Source};

pub(crate) type Outcome<T> = Result<T, SchemaError>;

pub(crate) struct Compiled {
    pub(crate) file: FileDescriptor,
    descriptor: DynamicMessage,
    /// Why it has only its messages.
    pub(crate) flaw: Option<SchemaError>,
    /// Then its text stands for the rest.
    unresolved: String,
    pub(crate) indexes: Indexes,
    pub(crate) is_descriptor: bool,
    /// Its descriptor had options that no import defines, so its text lacks them.
    pub(crate) has_lost_options: bool,
}

fn has_unknown_options(descriptor: &DynamicMessage) -> bool {
    let has_unknown =
        |options: &DynamicMessage| tree::has(options, &|it| it.unknown_fields().next().is_some());
    tree::has(descriptor, &|it| it.descriptor().name().ends_with("Options") && has_unknown(it))
}

fn decode(bytes: &[u8], pool: &DescriptorPool) -> Outcome<DynamicMessage> {
    let in_pool = |pool: &DescriptorPool| {
        pool.get_message_by_name("google.protobuf.FileDescriptorProto")
            .filter(|it| it.parent_file().name() == files::DESCRIPTOR)
    };
    let of = in_pool(pool).or_else(|| in_pool(&DescriptorPool::global())).expect("the library has this type");
    tree::decode(&of, bytes, 0, &mut Cost::up_to(MAX_SYNTAX_BYTES))
}

impl Compiled {
    /// Takes a text or a descriptor, and returns the text. The library gets only that: it trusts descriptors.
    pub(crate) fn of_any(given: &str, references: &[Source]) -> Outcome<(Self, String)> {
        let Ok(bytes) = STANDARD.decode(given.trim()) else {
            return Ok((Self::parse(given, references)?, given.to_owned()));
        };
        let neither =
            |error| SchemaError::new(format_args!("it is neither a .proto file nor a descriptor: {error}"));
        let plain = print(&decode(&bytes, &DescriptorPool::global()).map_err(neither)?, Order::Declared)?;
        // Custom options are known only once their definitions are compiled.
        let whole = decode(&bytes, Self::parse(&plain, references)?.file.parent_pool())?;
        let text = print(&whole, Order::Declared)?;
        let this = Self::parse(&text, references)?;
        let has_lost_options = this.flaw.is_none()
            && this.file.package_name() != "google.protobuf"
            && has_unknown_options(&whole);
        Ok((Self { is_descriptor: true, has_lost_options, ..this }, text))
    }

    /// Its `text`, such that all clients can parse it, and find each message where this producer does.
    pub(crate) fn text_for(&self, text: &str, client: Client, normalizes: bool) -> Outcome<String> {
        let Some(counted) = Counted::by(client, normalizes, self.is_descriptor, &self.indexes) else {
            return Ok(text.to_owned());
        };
        // Go's parser refuses entries that are spelled out.
        if self.indexes.spells_entries && self.unresolved.is_empty() {
            return Ok(arranged(&print(&self.descriptor, Order::Declared)?, counted));
        }
        Ok(arranged(text, counted))
    }

    pub(crate) fn lenient_form(&self, leniency: Leniency) -> Outcome<String> {
        Ok(print(&self.descriptor, Order::Lenient(leniency))? + &self.unresolved)
    }

    pub(crate) fn parse(text: &str, references: &[Source]) -> Outcome<Self> {
        let cost = || Cost::up_to(MAX_SYNTAX_BYTES);
        let (file, flaw, unresolved) = match files::compile(text, references, Detail::Whole) {
            Ok((file, _)) => (file, None, String::new()),
            Err(error) => {
                let (file, _) =
                    files::compile(text, references, Detail::Messages).map_err(|_| error.clone())?;
                // Some clients register their own copy of descriptor.proto.
                let flaw = (file.package_name() != "google.protobuf").then_some(error);
                let tokens =
                    syntax::TOKEN.find_iter(text).map(|it| it.as_str()).filter(|it| !syntax::is_comment(it));
                (file, flaw, tokens.flat_map(|it| [it, " "]).collect())
            }
        };
        let mut descriptor = decode(&file.encode_to_vec(), file.parent_pool())?;
        descriptor.set_field_by_name("name", Value::String("default".to_owned()));
        if file.dependencies().len() > 0 || text.contains("import") {
            // Compiling has flattened the imports.
            let mut written = syntax::parse(ROOT, text, &mut cost())?;
            files::add_implied_import(&mut written, text);
            descriptor.set_field_by_name(
                "dependency",
                Value::List(written.dependency.into_iter().map(Value::String).collect()),
            );
            for (name, places) in [
                ("public_dependency", written.public_dependency),
                ("weak_dependency", written.weak_dependency),
            ] {
                descriptor.set_field_by_name(name, Value::List(places.into_iter().map(Value::I32).collect()));
            }
        }
        let has_hash =
            text.contains('#') && syntax::TOKEN.find_iter(text).any(|it| it.as_str().starts_with('#'));
        let flaw = flaw.or(has_hash.then(|| SchemaError::new("clients can't read a comment with #: use //")));
        Ok(Self {
            file,
            descriptor,
            flaw,
            unresolved,
            indexes: Indexes::of(text),
            is_descriptor: false,
            has_lost_options: false,
        })
    }

    pub(crate) fn normal_form(&self) -> Outcome<String> {
        Ok(print(&self.descriptor, Order::Sorted)? + &self.unresolved)
    }

    /// The places of nested messages among the entries of maps, where one could be taken for another.
    pub(crate) fn layout(&self) -> String {
        let (mut waiting, mut layout) = (Vec::from_iter(self.file.messages()), String::new());
        while let Some(message) = waiting.pop() {
            let (places, plain): (Vec<_>, Vec<_>) =
                message.child_messages().enumerate().filter(|(_, it)| !it.is_map_entry()).unzip();
            layout.extend((places.len() > 1).then(|| format!("{places:?}")));
            waiting.extend(plain);
        }
        layout
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(self.descriptor.encode_to_vec())
    }
}
