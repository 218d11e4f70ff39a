//! Estimates the memory of compiled files. The library keeps several full names for each definition.

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto};

use crate::cost::{Cost, MAX_PARSED_BYTES};
use crate::source::SchemaError;

/// To find the type of a field, the library builds a name for each part of the field's full name.
const MAX_NAME_BYTES: usize = 1024;
const MAX_NAME_PARTS: usize = 48;
/// Copies of full names for each definition: its own and its type's.
const NAME_COPIES: usize = 6;
/// The memory of a file, message or enum; of a field; and of anything else with a name.
const TYPE_BYTES: usize = 2048;
const FIELD_BYTES: usize = 1280;
const OTHER_BYTES: usize = 640;

pub(super) type Outcome<T = ()> = Result<T, SchemaError>;

/// The memory that these files will hold, if it is within the limit.
pub(super) fn check(files: &[FileDescriptorProto]) -> Outcome<usize> {
    let mut pool = Pool { cost: Cost::up_to(MAX_PARSED_BYTES), names: 0, longest_name_bytes: 0 };
    for file in files {
        pool.define("", file.name(), TYPE_BYTES)?;
        // Each prefix of the package has a name too.
        let packages = file.package().split('.').map(|_| file.package());
        for name in file.dependency.iter().map(String::as_str).chain(packages) {
            pool.define("", name, OTHER_BYTES)?;
        }
        pool.types(file.package(), &file.message_type, &file.enum_type)?;
        for extension in &file.extension {
            pool.define(file.package(), extension.name(), FIELD_BYTES)?;
        }
        for service in &file.service {
            let scope = pool.define(file.package(), service.name(), TYPE_BYTES)?;
            for method in &service.method {
                pool.define(&scope, method.name(), FIELD_BYTES)?;
            }
        }
    }
    pool.cost.add(pool.names * NAME_COPIES * pool.longest_name_bytes)?;
    Ok(pool.cost.bytes())
}

pub(super) fn check_name(name: &str) -> Outcome {
    if name.len() > MAX_NAME_BYTES || name.split('.').count() > MAX_NAME_PARTS {
        return Err(SchemaError::new(format_args!(
            "a name has more than {MAX_NAME_BYTES} bytes or {MAX_NAME_PARTS} parts: {name:.60}"
        )));
    }
    Ok(())
}

struct Pool {
    cost: Cost,
    names: usize,
    longest_name_bytes: usize,
}

impl Pool {
    fn types(&mut self, scope: &str, messages: &[DescriptorProto], enums: &[EnumDescriptorProto]) -> Outcome {
        for message in messages {
            let scope = self.define(scope, message.name(), TYPE_BYTES)?;
            for field in message.field.iter().chain(&message.extension) {
                check_name(field.type_name())?;
                self.define(&scope, field.name(), FIELD_BYTES)?;
            }
            for oneof in &message.oneof_decl {
                self.define(&scope, oneof.name(), OTHER_BYTES)?;
            }
            self.types(&scope, &message.nested_type, &message.enum_type)?;
        }
        for of in enums {
            self.define(scope, of.name(), TYPE_BYTES)?;
            for value in &of.value {
                self.define(scope, value.name(), OTHER_BYTES)?;
            }
        }
        Ok(())
    }

    /// Returns the full name.
    fn define(&mut self, scope: &str, name: &str, bytes: usize) -> Outcome<String> {
        let full_name = if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") };
        check_name(&full_name)?;
        self.names += 1;
        self.longest_name_bytes = self.longest_name_bytes.max(full_name.len());
        self.cost.add(bytes + 4 * name.len()).map(|()| full_name)
    }
}
