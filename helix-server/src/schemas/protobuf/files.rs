//! Compiles a `.proto` file and its imports.

use std::sync::LazyLock;

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, FileDescriptor};
use regex::Regex;

use crate::schemas::source::{MAX_DEPTH, SchemaError, Source};

/// No import has this name.
const ROOT: &str = "(schema)";

/// Registries list no reference for these files, because their clients have them: name, package and message.
/// The library has those of `google/protobuf`.
const BUILT_IN: [(&str, &str, &str); 5] = [
    (
        "confluent/type/decimal.proto",
        "confluent.type",
        "Decimal {bytes value=1; uint32 precision=2; int32 scale=3;}",
    ),
    ("google/type/date.proto", "google.type", "Date {int32 year=1; int32 month=2; int32 day=3;}"),
    ("google/type/latlng.proto", "google.type", "LatLng {double latitude=1; double longitude=2;}"),
    (
        "google/type/money.proto",
        "google.type",
        "Money {string currency_code=1; int64 units=2; int32 nanos=3;}",
    ),
    (
        "google/type/timeofday.proto",
        "google.type",
        "TimeOfDay {int32 hours=1; int32 minutes=2; int32 seconds=3; int32 nanos=4;}",
    ),
];

/// Comments and texts, which may hold brackets, and brackets.
static TOKEN: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"//.*|#.*|/\*(?s:.*?)\*/|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'|[{}]"#)
        .expect("a valid pattern")
});

pub(super) fn compile(text: &str, references: &[Source]) -> Result<FileDescriptor, SchemaError> {
    let mut files = vec![parse(ROOT, text)?];
    let mut at = 0;
    while let Some(file) = files.get(at) {
        for name in file.dependency.clone() {
            if files.iter().all(|file| file.name() != name) {
                files.extend(import(&name, references)?);
            }
        }
        at += 1;
    }
    let names: Vec<String> = files.iter().map(|file| file.name().to_owned()).collect();
    for file in &mut files {
        keep_imports(file, |name| names.iter().any(|known| known == name));
    }
    // A copy of the library's own pool would take much more memory than most schemas.
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(in_order(files)?).map_err(SchemaError::new)?;
    pool.get_file_by_name(ROOT).ok_or_else(|| SchemaError::new("it has no file"))
}

/// The file of this name, if there is one. `descriptor.proto` is large, and serves only to define options.
fn import(name: &str, references: &[Source]) -> Result<Option<FileDescriptorProto>, SchemaError> {
    if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
        return Ok((name != "google/protobuf/descriptor.proto").then(|| file.file_descriptor_proto().clone()));
    }
    let built_in = || {
        let (_, package, message) = BUILT_IN.into_iter().find(|(known, ..)| *known == name)?;
        Some(format!("syntax = 'proto3'; package {package}; message {message}"))
    };
    let text = references.iter().find(|one| one.name == name).map(|one| one.text.clone()).or_else(built_in);
    text.map(|text| parse(name, &text)).transpose()
}

/// Puts each file after its imports. The library would follow a circle of public imports forever.
fn in_order(mut files: Vec<FileDescriptorProto>) -> Result<Vec<FileDescriptorProto>, SchemaError> {
    let mut ordered = Vec::new();
    while !files.is_empty() {
        let waits = |import: &String| files.iter().any(|file| file.name() == import);
        let ready = files.iter().position(|file| !file.dependency.iter().any(waits));
        ordered.push(files.swap_remove(ready.ok_or_else(|| SchemaError::new("its imports form a circle"))?));
    }
    Ok(ordered)
}

fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, SchemaError> {
    check_depth(text)?;
    let mut file = protox_parse::parse(name, text).map_err(SchemaError::new)?;
    (file.options, file.source_code_info) = (None, None);
    file.service.clear();
    file.extension.clear();
    file.message_type.iter_mut().for_each(strip_message);
    file.enum_type.iter_mut().for_each(strip_enum);
    Ok(file)
}

/// The parser is recursive, and has no limit.
fn check_depth(text: &str) -> Result<(), SchemaError> {
    let mut depth = 0_usize;
    for token in TOKEN.find_iter(text) {
        match token.as_str() {
            "{" if depth == MAX_DEPTH / 2 => return Err(SchemaError::new("it is nested too deeply")),
            "{" => depth += 1,
            "}" => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    Ok(())
}

/// Drops the imports that are missing. Most only define options; if a field needs one, compiling fails.
fn keep_imports(file: &mut FileDescriptorProto, is_known: impl Fn(&str) -> bool) {
    let public = std::mem::take(&mut file.public_dependency);
    file.weak_dependency.clear();
    for (at, name) in (0..).zip(std::mem::take(&mut file.dependency)).filter(|(_, name)| is_known(name)) {
        file.public_dependency.extend(public.contains(&at).then_some(file.dependency.len() as i32));
        file.dependency.push(name);
    }
}

/// Removes the options. Decoding needs none of them, and their definitions may be missing.
fn strip_message(message: &mut DescriptorProto) {
    message.options.iter_mut().for_each(|options| options.uninterpreted_option.clear());
    message.field.iter_mut().for_each(|field| field.options = None);
    message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
    message.extension_range.iter_mut().for_each(|range| range.options = None);
    message.extension.clear();
    message.nested_type.iter_mut().for_each(strip_message);
    message.enum_type.iter_mut().for_each(strip_enum);
}

fn strip_enum(of: &mut EnumDescriptorProto) {
    let options = of.options.get_or_insert_default();
    options.uninterpreted_option.clear();
    options.allow_alias = Some(true);
    of.value.iter_mut().for_each(|value| value.options = None);
}
