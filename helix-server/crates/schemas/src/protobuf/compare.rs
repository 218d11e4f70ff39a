//! Whether a reader's file can read the messages of a writer's. Fields are matched by their numbers.

use std::collections::HashSet;

use prost_reflect::{Cardinality, FieldDescriptor, FileDescriptor, Kind, MessageDescriptor, OneofDescriptor};

use super::indexes::is_placeholder_name;
use crate::findings::{Findings, Verdict};

pub(crate) fn reads(reader: &FileDescriptor, writer: &FileDescriptor, findings: &mut Findings) -> Verdict {
    if !findings.need(reader.package_name() == writer.package_name(), "package", "the names differ") {
        return Ok(false);
    }
    let (mut declared, mut pairs, mut seen) = (Vec::from_iter(writer.messages()), Vec::new(), HashSet::new());
    while let Some(written) = declared.pop() {
        if is_placeholder_name(written.name()) && written.fields().len() == 0 {
            continue;
        }
        let read = reader.parent_pool().get_message_by_name(written.full_name());
        findings.need(read.is_some(), written.full_name(), "the reader lacks this message");
        declared.extend(written.child_messages().filter(|it| !it.is_map_entry()));
        pairs.extend(read.map(|read| [read, written]));
    }
    // Of imported files, only those messages count that fields use.
    while let Some([read, written]) = pairs.pop() {
        findings.step(16 * (read.full_name().len() + written.full_name().len()))?;
        if seen.insert([&read, &written].map(|it| it.full_name().to_owned())) {
            read.fields().chain(written.fields()).try_for_each(|_| findings.step(0))?;
            fields(&read, &written, &mut pairs, findings);
            oneofs(&read, &written, findings);
        }
    }
    Ok(findings.reasons.is_empty())
}

/// An imported message may move to another package.
fn local_name(message: &MessageDescriptor) -> &str {
    message.full_name()[message.package_name().len()..].trim_start_matches('.')
}

fn is_required(field: &FieldDescriptor) -> bool {
    field.cardinality() == Cardinality::Required
}

fn fields(
    reader: &MessageDescriptor,
    writer: &MessageDescriptor,
    used: &mut Vec<[MessageDescriptor; 2]>,
    findings: &mut Findings,
) {
    for field in reader.fields().filter(is_required) {
        let is_written = writer.get_field(field.number()).is_some_and(|it| is_required(&it));
        findings.need(is_written, field.full_name(), "it is required, but the writer may leave it out");
    }
    for written in writer.fields() {
        let Some(read) = reader.get_field(written.number()) else {
            findings.need(
                !is_required(&written),
                written.full_name(),
                "the reader lacks this required field",
            );
            continue;
        };
        let (place, kinds) = (read.full_name(), [read.kind(), written.kind()]);
        let fits = match kinds.each_ref().map(|it| it.as_message().and_then(super::special::entry_fields)) {
            [Some(read), Some(written)] => {
                read.iter().zip(&written).all(|(read, written)| fits(read, written, used))
            }
            [None, None] => fits(&read, &written, used),
            _ => false,
        };
        findings.need(fits, place, format_args!("{:?} can't be read as {:?}", kinds[1], kinds[0]));
        let may_be_packed = !matches!(kinds[0], Kind::String | Kind::Bytes | Kind::Message(_));
        findings.need(
            !may_be_packed || read.is_list() == written.is_list(),
            place,
            "it is repeated in only one of the schemas",
        );
    }
}

fn fits(read: &FieldDescriptor, written: &FieldDescriptor, used: &mut Vec<[MessageDescriptor; 2]>) -> bool {
    let encoding = |kind| match kind {
        Kind::Int32 | Kind::Uint32 | Kind::Uint64 | Kind::Bool | Kind::Enum(_) => Kind::Int64,
        Kind::Sint32 => Kind::Sint64,
        Kind::Sfixed32 => Kind::Fixed32,
        Kind::Sfixed64 => Kind::Fixed64,
        Kind::String => Kind::Bytes,
        other => other,
    };
    match (read.kind(), written.kind()) {
        (Kind::Message(one), Kind::Message(other)) if local_name(&one) == local_name(&other) => {
            used.push([one, other]);
            read.is_group() == written.is_group()
        }
        (one, other) => encoding(one) == encoding(other),
    }
}

/// A reader keeps only the last field of a `oneof`, and can't tell an unknown field from none.
fn oneofs(reader: &MessageDescriptor, writer: &MessageDescriptor, findings: &mut Findings) {
    for oneof in reader.oneofs() {
        let mut written = oneof.fields().filter_map(|it| writer.get_field(it.number()));
        let Some(first) = written.next() else { continue };
        for other in written {
            let were_exclusive =
                first.containing_oneof().is_some() && first.containing_oneof() == other.containing_oneof();
            findings.need(
                were_exclusive,
                oneof.full_name(),
                format_args!("the writer may set both {} and {}", first.name(), other.name()),
            );
        }
    }
    let names: HashSet<_> = reader.oneofs().map(|it| it.name().to_owned()).collect();
    let is_in_oneof =
        |it: FieldDescriptor| reader.get_field(it.number()).is_some_and(|it| it.containing_oneof().is_some());
    let remains = |it: &OneofDescriptor| {
        !it.is_synthetic() && (names.contains(it.name()) || it.fields().any(is_in_oneof))
    };
    for oneof in writer.oneofs().filter(remains) {
        for field in oneof.fields() {
            let is_kept = reader.get_field(field.number()).is_some();
            findings.need(
                is_kept,
                field.full_name(),
                format_args!("the reader's oneof {} lacks it", oneof.name()),
            );
        }
    }
}
