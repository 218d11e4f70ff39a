//! A `.proto` file for the registry. Java sends text, and most other clients send a descriptor in Base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, FileDescriptor, Value};

use super::descriptor_text::{Order, print};
use super::files::{self, Detail, ROOT};
use super::{syntax, tree};
use crate::schemas::cost::{Cost, MAX_SYNTAX_BYTES};
use crate::schemas::source::{SchemaError, Source};

type Outcome<T> = Result<T, SchemaError>;

pub(in crate::schemas) struct Compiled {
    pub(in crate::schemas) file: FileDescriptor,
    descriptor: DynamicMessage,
    /// Why it has only its messages.
    pub(in crate::schemas) flaw: Option<SchemaError>,
    /// Then its text stands for the rest.
    unresolved: String,
}

/// Turns a descriptor into text. The library gets only that text: it trusts descriptors.
pub(in crate::schemas) fn to_text(given: &str, references: &[Source]) -> Outcome<String> {
    let Ok(bytes) = STANDARD.decode(given.trim()) else { return Ok(given.to_owned()) };
    let neither =
        |error| SchemaError::new(format_args!("it is neither a .proto file nor a descriptor: {error}"));
    let plain = print(&decode(&bytes, &DescriptorPool::global()).map_err(neither)?, Order::Declared)?;
    // Custom options are known only once their definitions are compiled.
    print(&decode(&bytes, Compiled::parse(&plain, references)?.file.parent_pool())?, Order::Declared)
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
    pub(in crate::schemas) fn parse(text: &str, references: &[Source]) -> Outcome<Self> {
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
            descriptor.set_field_by_name(
                "public_dependency",
                Value::List(written.public_dependency.into_iter().map(Value::I32).collect()),
            );
        }
        Ok(Self { file, descriptor, flaw, unresolved })
    }

    pub(in crate::schemas) fn normal_form(&self) -> Outcome<String> {
        Ok(print(&self.descriptor, Order::Sorted)? + &self.unresolved)
    }

    /// The places of nested messages among the entries of maps, where one could be taken for another.
    pub(in crate::schemas) fn layout(&self) -> String {
        let (mut waiting, mut layout) = (Vec::from_iter(self.file.messages()), String::new());
        while let Some(message) = waiting.pop() {
            let (places, plain): (Vec<_>, Vec<_>) =
                message.child_messages().enumerate().filter(|(_, it)| !it.is_map_entry()).unzip();
            layout.extend((places.len() > 1).then(|| format!("{places:?}")));
            waiting.extend(plain);
        }
        layout
    }

    pub(in crate::schemas) fn serialized(&self) -> String {
        STANDARD.encode(self.descriptor.encode_to_vec())
    }
}
