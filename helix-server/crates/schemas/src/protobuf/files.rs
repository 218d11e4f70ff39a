//! Compiles a `.proto` file and its imports.

use std::collections::{BTreeSet, HashMap};
use std::mem::take;

use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{DescriptorPool, FileDescriptor};

use super::{built_in, pool_cost, syntax, whole_syntax};
use crate::cost::{Cost, MAX_SYNTAX_BYTES};
use crate::source::{SchemaError, Source};

/// No import has this name.
pub(super) const ROOT: &str = "(schema)";
pub(super) const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

const META: &str = "confluent/meta.proto";

/// What is kept of the files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Detail {
    /// What decoding needs.
    Messages,
    /// Also options, extensions, services and reserved fields.
    Whole,
}

/// The compiled file, and the memory that it holds.
pub(super) fn compile(
    text: &str,
    references: &[Source],
    detail: Detail,
) -> Result<(FileDescriptor, usize), SchemaError> {
    let mut files = Files {
        references,
        detail,
        cost: Cost::up_to(MAX_SYNTAX_BYTES),
        ordered: Vec::new(),
        exports: HashMap::new(),
    };
    let root = files.parse(ROOT, text)?;
    files.add(root)?;
    let memory_bytes = pool_cost::check(&files.ordered)?;
    // A copy of the library's own pool would take much more memory than most schemas.
    let mut pool = DescriptorPool::new();
    pool.add_file_descriptor_protos(files.ordered).map_err(SchemaError::new)?;
    Ok((pool.get_file_by_name(ROOT).ok_or_else(|| SchemaError::new("it has no file"))?, memory_bytes))
}

/// Other registries know Confluent's options without an import.
pub(super) fn add_implied_import(file: &mut FileDescriptorProto, text: &str) {
    let is_used = || syntax::TOKEN.find_iter(text).any(|it| text[it.start()..].starts_with("(confluent."));
    if file.package() != "confluent"
        && !file.dependency.iter().any(|it| it.ends_with(META))
        && text.contains("(confluent.")
        && is_used()
    {
        file.dependency.push(META.to_owned());
    }
}

struct Files<'a> {
    references: &'a [Source],
    detail: Detail,
    cost: Cost,
    /// Each file comes after its imports.
    ordered: Vec<FileDescriptorProto>,
    /// The places of the files that an import makes visible. `None` while its own imports are added.
    exports: HashMap<String, Option<BTreeSet<usize>>>,
}

impl Files<'_> {
    fn parse(&mut self, name: &str, text: &str) -> Result<FileDescriptorProto, SchemaError> {
        if self.detail == Detail::Messages {
            return syntax::parse(name, text, &mut self.cost);
        }
        let mut file = whole_syntax::parse(name, text, &mut self.cost)?;
        add_implied_import(&mut file, text);
        // The library trusts the types of options and descriptors, so no other file may define them.
        if file.package().starts_with("google") || file.message_type.iter().any(|it| it.name() == "google") {
            self.import(DESCRIPTOR)?;
        }
        Ok(file)
    }

    /// Adds a file and its imports. Public imports become direct ones: the library takes exponential time for
    /// them.
    fn add(&mut self, mut file: FileDescriptorProto) -> Result<(), SchemaError> {
        pool_cost::check_name(file.name())?;
        self.exports.insert(file.name().to_owned(), None);
        let public = BTreeSet::from_iter(take(&mut file.public_dependency));
        let (mut visible, mut exported) = (BTreeSet::new(), BTreeSet::new());
        for (at, name) in (0..).zip(take(&mut file.dependency)) {
            let places = self.import(&name)?;
            if public.contains(&at) {
                exported.extend(places.iter().copied());
            }
            visible.extend(places);
        }
        file.weak_dependency.clear();
        file.dependency = visible.into_iter().map(|at: usize| self.ordered[at].name().to_owned()).collect();
        exported.insert(self.ordered.len());
        self.exports.insert(file.name().to_owned(), Some(exported));
        self.ordered.push(file);
        Ok(())
    }

    /// Decoding ignores a missing file. Most only define options; if a field needs one, compiling fails.
    fn import(&mut self, name: &str) -> Result<BTreeSet<usize>, SchemaError> {
        if !self.exports.contains_key(name) {
            let Some(file) = self.find(name)? else {
                let missing =
                    || SchemaError::new(format_args!("it imports {name}, which is not among its references"));
                return (self.detail == Detail::Messages).then(BTreeSet::new).ok_or_else(missing);
            };
            self.add(file)?;
        }
        self.exports[name].clone().ok_or_else(|| SchemaError::new("its imports form a circle"))
    }

    /// The file of this name, if there is one. `descriptor.proto` is large, and serves only to define
    /// options.
    fn find(&mut self, name: &str) -> Result<Option<FileDescriptorProto>, SchemaError> {
        if let Some(file) = DescriptorPool::global().get_file_by_name(name) {
            return Ok((name != DESCRIPTOR || self.detail == Detail::Whole)
                .then(|| file.file_descriptor_proto().clone()));
        }
        let reference = self.references.iter().find(|one| one.name == name);
        let text = reference.map(|one| one.text.clone()).or_else(|| built_in::text(name));
        text.map(|text| self.parse(name, &text)).transpose()
    }
}
