//! The structure of the code: layers import only from the layers below them, and files don't import each
//! other in large circles. Reads the `use` lines and the paths in all source files except those of tests.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use syn::visit::{self, Visit};
use syn::{Attribute, ItemMod, ItemUse, UseTree, Visibility};

/// The top modules of a crate, highest first. A module imports from its own layer and from those below.
type Layers = &'static [&'static [&'static str]];

/// The crates that have layers. Cargo keeps the order between crates.
const LAYERS: &[(&str, Layers)] = &[
    ("helix-server", &[&["main", "allocator", "program_pages"], &["cli"], &["doctor"], &["node"]]),
    ("helix-server/crates/tools", &[&["commands"], &["backup"], &["mirror"], &["client"]]),
    ("helix-server/crates/api", &[&["net"], &["monitor"], &["handlers"]]),
    ("helix-server/crates/broker", &[&["decoding"], &["recovery"], &["coordinator"], &["broker"]]),
    (
        "helix-server/crates/replication",
        &[
            &["tier"],
            &["shard"],
            &["log_dirs"],
            &["controller"],
            &["cluster", "founding"],
            &["peers"],
            &["partition"],
        ],
    ),
    (
        "helix-server/crates/platform",
        &[&["store"], &["ops", "env", "durable"], &["config", "security"], SHARED_TYPES],
    ),
    (
        "helix-server/crates/kafka",
        &[
            &["wire"],
            &["batch"],
            &["coordinator_hash", "partitioner", "pattern", "pieces", "schema_framing", "varint"],
        ],
    ),
];

const SHARED_TYPES: &[&str] = &[
    "backoff",
    "budget",
    "cpu_time",
    "entry",
    "ids",
    "invariant",
    "levels",
    "log_limit",
    "long_work",
    "manual",
    "ordered",
    "places",
    "polling",
    "secrets",
    "text_file",
    "variants",
    "versioned",
    "watch",
];

/// Files that may import each other in one circle. More can only be understood all at once.
const MAX_FILES_IN_CIRCLE: usize = 4;

const CRATES_WITHOUT_LAYERS: &[&str] = &[
    "helix-raft",
    "helix-wal",
    "helix-workload",
    "helix-server/crates/console",
    "helix-server/crates/schemas",
];

/// A module: its names from the root of its crate.
type ModulePath = Vec<String>;
/// By importing file and imported file: the names.
type Imports<'a> = BTreeMap<&'a ModulePath, BTreeMap<&'a ModulePath, BTreeSet<String>>>;

/// What one source file says about others.
#[derive(Default)]
struct File {
    module: ModulePath,
    /// Paths in `use` items and in the code, with the names as they are written.
    paths: BTreeSet<Vec<String>>,
    /// What it exports of other modules: its name here, and its path.
    exports: BTreeMap<String, Vec<String>>,
    /// Modules of which it exports everything.
    glob_exports: Vec<Vec<String>>,
}

fn is_of_tests(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        attribute.path().is_ident("cfg")
            && attribute.parse_args::<syn::Ident>().is_ok_and(|condition| condition == "test")
    })
}

impl File {
    fn use_tree(&mut self, prefix: &mut Vec<String>, tree: &UseTree, is_export: bool) {
        match tree {
            UseTree::Path(path) => {
                prefix.push(path.ident.to_string());
                self.use_tree(prefix, &path.tree, is_export);
                prefix.pop();
            }
            UseTree::Group(group) => {
                group.items.iter().for_each(|item| self.use_tree(prefix, item, is_export));
            }
            UseTree::Glob(_) if is_export => self.glob_exports.push(prefix.clone()),
            UseTree::Glob(_) => {
                self.paths.insert(prefix.clone());
            }
            UseTree::Name(_) | UseTree::Rename(_) => {
                let (name, as_name) = match tree {
                    UseTree::Rename(renamed) => (renamed.ident.to_string(), renamed.rename.to_string()),
                    UseTree::Name(named) => (named.ident.to_string(), named.ident.to_string()),
                    _ => return,
                };
                let mut path = prefix.clone();
                if name != "self" {
                    path.push(name);
                }
                if is_export {
                    self.exports.insert(as_name, path);
                } else {
                    self.paths.insert(path);
                }
            }
        }
    }
}

impl<'ast> Visit<'ast> for File {
    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        if !is_of_tests(&item.attrs) {
            self.use_tree(&mut Vec::new(), &item.tree, !matches!(item.vis, Visibility::Inherited));
        }
    }

    fn visit_item_mod(&mut self, item: &'ast ItemMod) {
        if !is_of_tests(&item.attrs) {
            visit::visit_item_mod(self, item);
        }
    }

    /// `pub(in super::super)` imports nothing.
    fn visit_visibility(&mut self, _: &'ast Visibility) {}

    fn visit_path(&mut self, path: &'ast syn::Path) {
        let names: Vec<String> = path.segments.iter().map(|segment| segment.ident.to_string()).collect();
        if names.len() > 1 {
            self.paths.insert(names);
        }
        visit::visit_path(self, path);
    }
}

/// All source files of a crate.
struct Crate {
    files: BTreeMap<ModulePath, File>,
    /// Modules that only tests have.
    of_tests: BTreeSet<ModulePath>,
}

fn source_files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("the sources are readable") {
        let path = entry.expect("the sources are readable").path();
        if path.is_dir() {
            source_files(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            found.push(path);
        }
    }
}

fn module_of(path: &Path) -> ModulePath {
    let mut names: ModulePath =
        path.with_extension("").iter().map(|name| name.to_string_lossy().into_owned()).collect();
    if names.last().is_some_and(|last| last == "mod" || last == "lib") {
        names.pop();
    }
    names
}

/// The modules that a file declares for tests alone, by `#[cfg(test)] mod name;`.
fn test_modules(module: &ModulePath, file: &syn::File) -> Vec<ModulePath> {
    let of_tests = file.items.iter().filter_map(|item| match item {
        syn::Item::Mod(declared) if is_of_tests(&declared.attrs) => Some(declared.ident.to_string()),
        _ => None,
    });
    of_tests.map(|name| module.iter().cloned().chain([name]).collect()).collect()
}

impl Crate {
    fn read(name: &str) -> Self {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(name).join("src");
        let mut paths = Vec::new();
        source_files(&source, &mut paths);
        let (mut files, mut of_tests) = (BTreeMap::new(), BTreeSet::new());
        for path in paths {
            let module = module_of(path.strip_prefix(&source).expect("it was found there"));
            let text = std::fs::read_to_string(&path).expect("the sources are readable");
            let parsed = syn::parse_file(&text).expect("the sources compile");
            of_tests.extend(test_modules(&module, &parsed));
            let mut file = File { module: module.clone(), ..File::default() };
            file.visit_file(&parsed);
            files.insert(module, file);
        }
        let is_test = |module: &ModulePath| (1..=module.len()).any(|end| of_tests.contains(&module[..end]));
        files.retain(|module, _| !is_test(module));
        Self { files, of_tests }
    }

    /// The file that defines what a path means, as written in `module`. `None` if that is another crate.
    fn resolve(&self, module: &ModulePath, path: &[String], depth: usize) -> Option<&ModulePath> {
        let mut at = module.clone();
        let mut rest = path;
        match path.first()?.as_str() {
            "crate" => (at, rest) = (Vec::new(), &path[1..]),
            "self" => rest = &path[1..],
            "super" => {
                while rest.first().is_some_and(|name| name == "super") {
                    at.pop();
                    rest = &rest[1..];
                }
            }
            child => {
                let mut inside = at.clone();
                inside.push(child.to_owned());
                if !self.files.contains_key(&inside) {
                    return None;
                }
            }
        }
        while let Some(name) = rest.first() {
            let mut inside = at.clone();
            inside.push(name.clone());
            if self.of_tests.contains(&inside) {
                return None;
            }
            if !self.files.contains_key(&inside) {
                break;
            }
            (at, rest) = (inside, &rest[1..]);
        }
        let (found, file) = self.files.get_key_value(&at)?;
        let Some(name) = rest.first().filter(|_| depth > 0) else { return Some(found) };
        if let Some(exported) = file.exports.get(name) {
            return self.resolve(found, exported, depth - 1).or(Some(found));
        }
        Some(found)
    }

    /// Which names each file imports from which files.
    fn imports(&self) -> Imports<'_> {
        let of = |file: &File| {
            let mut names: BTreeMap<&ModulePath, BTreeSet<String>> = BTreeMap::new();
            for path in &file.paths {
                if let Some(target) = self.resolve(&file.module, path, 4)
                    && *target != file.module
                {
                    names.entry(target).or_default().extend(path.last().cloned());
                }
            }
            names
        };
        self.files.iter().map(|(module, file)| (module, of(file))).collect()
    }
}

fn shown(module: &ModulePath) -> String {
    if module.is_empty() { "lib".to_owned() } else { module.join("/") }
}

fn layer_of(layers: Layers, module: &ModulePath) -> Option<usize> {
    let top = module.first()?;
    let layer = layers.iter().position(|layer| layer.contains(&top.as_str()));
    Some(layer.unwrap_or_else(|| panic!("{top} has no place in LAYERS: give it one")))
}

#[test]
fn layers_import_only_from_those_below() {
    let mut against = String::new();
    for (name, layers) in LAYERS {
        for (from, targets) in Crate::read(name).imports() {
            for (to, names) in targets {
                if layer_of(layers, from).zip(layer_of(layers, to)).is_some_and(|(own, other)| own > other) {
                    writeln!(against, "{name}: {} imports from {}: {names:?}", shown(from), shown(to))
                        .unwrap();
                }
            }
        }
    }
    assert!(against.is_empty(), "imports against the direction of LAYERS:\n{against}");
}

/// Groups of files of which each reaches every other by imports (Kosaraju's algorithm).
fn circles<'a>(imports: &Imports<'a>) -> Vec<BTreeSet<&'a ModulePath>> {
    type Arrows<'a> = BTreeMap<&'a ModulePath, Vec<&'a ModulePath>>;
    fn visit<'a>(
        file: &'a ModulePath,
        arrows: &Arrows<'a>,
        seen: &mut BTreeSet<&'a ModulePath>,
        order: &mut Vec<&'a ModulePath>,
    ) {
        if seen.insert(file) {
            arrows.get(file).into_iter().flatten().for_each(|next| visit(next, arrows, seen, order));
            order.push(file);
        }
    }
    let (mut imported, mut importers) = (Arrows::new(), Arrows::new());
    for (from, targets) in imports {
        for to in targets.keys() {
            imported.entry(from).or_default().push(to);
            importers.entry(to).or_default().push(from);
        }
    }
    let (mut seen, mut order) = (BTreeSet::new(), Vec::new());
    imports.keys().for_each(|file| visit(file, &imported, &mut seen, &mut order));
    let mut seen = BTreeSet::new();
    let of = |file: &&'a ModulePath| {
        let mut circle = Vec::new();
        visit(file, &importers, &mut seen, &mut circle);
        circle.into_iter().collect()
    };
    order.iter().rev().map(of).filter(|circle: &BTreeSet<_>| circle.len() > 1).collect()
}

#[test]
fn no_circle_of_imports_is_large() {
    let mut large = String::new();
    for name in LAYERS.iter().map(|(name, _)| name).chain(CRATES_WITHOUT_LAYERS) {
        let read = Crate::read(name);
        let imports = read.imports();
        for circle in circles(&imports).into_iter().filter(|circle| circle.len() > MAX_FILES_IN_CIRCLE) {
            writeln!(large, "{name}: {} files", circle.len()).unwrap();
            for from in &circle {
                for (to, names) in imports[from].iter().filter(|(to, _)| circle.contains(*to)) {
                    writeln!(large, "    {} -> {}: {names:?}", shown(from), shown(to)).unwrap();
                }
            }
        }
    }
    assert!(large.is_empty(), "files import each other in a circle:\n{large}");
}
