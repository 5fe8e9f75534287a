//! Which file or module imports which: each name leads to where it is defined, through any `use` on the way.
//!
//! Only paths are followed. A call of a method is no import, wherever its `impl` is.

use super::source::{Segments, Source};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

/// For each of the [`Nodes`], those of its crate that it imports, with the names that it takes from each.
///
/// Test code is left out, and so are the imports between a module and its own ancestors or descendants.
pub(crate) type Graph = BTreeMap<PathBuf, BTreeMap<PathBuf, BTreeSet<String>>>;

/// What the nodes of a graph are.
#[derive(Clone, Copy)]
pub(crate) enum Nodes {
    /// Files. An import leads to the file that defines the name.
    Files,
    /// Modules, each with all below it. An import counts for the two modules side by side that hold its ends, and it also leads to each
    /// module whose re-export it takes. Its name is given with the importing file.
    Modules,
}

/// Gives the text of a file, if there is one.
type Files<'a> = &'a dyn Fn(&Path) -> Option<String>;

/// How many `use` in a row are followed. `use name::{self}` of another crate would lead to itself for ever.
const HOPS: usize = 8;

/// The graph of all crates in a folder of the workspace and below it. Its paths are relative to `root`.
pub(crate) fn read(root: &Path, folder: impl AsRef<Path>, nodes: Nodes) -> Graph {
    let folder = folder.as_ref();
    let mut graph = Graph::new();

    if root.join(folder).join("Cargo.toml").is_file() {
        let files = |path: &Path| fs::read_to_string(root.join(path)).ok();
        let tops = ["src/lib.rs", "src/main.rs"].map(|top| folder.join(top));
        graph.extend(
            tops.iter().filter(|top| root.join(top).is_file()).flat_map(|top| of_crate(top, &files, nodes)),
        );
    }

    for item in fs::read_dir(root.join(folder)).expect("a folder can be listed") {
        let item = item.expect("a folder can be read");
        let name = item.file_name().to_string_lossy().into_owned();
        if item.path().is_dir() && !name.starts_with("target") && !name.starts_with('.') {
            graph.extend(read(root, folder.join(name), nodes));
        }
    }

    graph
}

/// The graph of the crate whose root is the file `top`.
pub(super) fn of_crate(top: &Path, files: Files<'_>, nodes: Nodes) -> Graph {
    let folder = top.parent().expect("a file is in a folder");
    let source = Source::of(&files(top).expect("the root of a crate can be read"));
    let mut modules = Modules::default();
    modules.add(Vec::new(), Module { file: top.to_owned(), source }, folder, files);

    let mut graph = Graph::new();
    let mut add = |from: PathBuf, to: PathBuf, name: String| {
        graph.entry(to.clone()).or_default();
        graph.entry(from).or_default().entry(to).or_default().insert(name);
    };

    for (place, module) in &modules.0 {
        for found in module.source.used.iter().flat_map(|path| modules.resolve(place, path, HOPS)) {
            let ((Found::Item { owner, name }, _) | (Found::Passed { owner, name }, Nodes::Modules)) =
                (found, nodes)
            else {
                continue;
            };

            let file = &modules.0[&owner].file;
            // A module and its children are one unit, and so are the inline modules of one file.
            if owner.starts_with(place) || place.starts_with(&owner) || *file == module.file {
                continue;
            }

            match nodes {
                Nodes::Files => add(module.file.clone(), file.clone(), name),
                Nodes::Modules => {
                    let common = place.iter().zip(&owner).take_while(|(own, other)| own == other).count();
                    let [from, to] = [place, &owner].map(|end| folder.join(end[..=common].join("/")));
                    add(from, to, format!("{name} in {}", module.file.display()));
                }
            }
        }
    }

    graph
}

/// Each largest set of nodes that all reach each other, with the imports among them.
pub(crate) fn circles(graph: &Graph) -> Vec<Graph> {
    let reached: BTreeMap<_, _> = graph.keys().map(|file| (file, reached_from(graph, file))).collect();
    let sets: BTreeSet<Vec<&PathBuf>> = reached
        .iter()
        .map(|(file, others)| others.iter().copied().filter(|other| reached[other].contains(file)).collect())
        .collect();

    let among = |set: &Vec<&PathBuf>| {
        let inside = |file: &PathBuf| {
            let mut imports = graph[file].clone();
            imports.retain(|other, _| set.contains(&other));
            (file.clone(), imports)
        };
        set.iter().copied().map(inside).collect()
    };
    sets.iter().filter(|set| !set.is_empty()).map(among).collect()
}

/// A line for each import: `from -> to: names`.
pub(crate) fn describe(graph: &Graph) -> String {
    let mut text = String::new();

    for (from, imports) in graph {
        for (to, names) in imports {
            let names = Vec::from_iter(names.iter().map(String::as_str)).join(", ");
            text += &format!("{} -> {}: {names}\n", from.display(), to.display());
        }
    }

    text
}

/// The nodes that `start` imports, directly or through others.
fn reached_from<'a>(graph: &'a Graph, start: &'a PathBuf) -> BTreeSet<&'a PathBuf> {
    let mut reached = BTreeSet::new();
    let mut open = vec![start];

    while let Some(file) = open.pop() {
        open.extend(graph[file].keys().filter(|other| reached.insert(*other)));
    }

    reached
}

struct Module {
    file: PathBuf,
    source: Source,
}

/// What a path leads to.
enum Found {
    Module(Segments),
    Item {
        owner: Segments,
        name: String,
    },
    /// On its way, the path has taken a `use` of this module.
    Passed {
        owner: Segments,
        name: String,
    },
}

/// The modules of one crate, by their paths from its root.
#[derive(Default)]
struct Modules(BTreeMap<Segments, Module>);

impl Modules {
    /// Adds a module and all below it. The files of its children are in `folder`.
    fn add(&mut self, place: Segments, mut module: Module, folder: &Path, files: Files<'_>) {
        for (name, inline) in std::mem::take(&mut module.source.children) {
            let below = folder.join(&name);
            let child = match inline {
                Some(source) => Module { file: module.file.clone(), source },
                None => [below.with_extension("rs"), below.join("mod.rs")]
                    .into_iter()
                    .find_map(|file| Some(Module { source: Source::of(&files(&file)?), file }))
                    .unwrap_or_else(|| panic!("{}: `mod {name}` has no file", module.file.display())),
            };
            self.add([&place[..], &[name]].concat(), child, &below, files);
        }

        self.0.insert(place, module);
    }

    /// What a path means in the module at `place`: nothing if it is of another crate, several if `cfg` chooses.
    fn resolve(&self, place: &[String], path: &[String], hops: usize) -> Vec<Found> {
        let mut found = vec![Found::Module(place.to_vec())];

        for (at, name) in path.iter().enumerate() {
            let step = |so_far| {
                // What follows an item is its variant or its method.
                let Found::Module(owner) = so_far else { return vec![so_far] };

                let mut meanings = self.look_up(&owner, name, hops);
                // A module and a function may share a name, and only the module has anything after it.
                if at + 1 < path.len() && meanings.iter().any(|it| matches!(it, Found::Module(_))) {
                    meanings.retain(|it| !matches!(it, Found::Item { .. }));
                }

                let is_imported = self.0[&owner].source.bindings.iter().any(|(bound, _)| bound == name);
                if meanings.is_empty() && at > 0 && !is_imported {
                    // A macro has defined it.
                    meanings.push(Found::Item { owner, name: name.clone() });
                }
                meanings
            };
            found = found.into_iter().flat_map(step).collect();
        }

        found
    }

    /// What one name means in the module at `place`.
    fn look_up(&self, place: &[String], name: &str, hops: usize) -> Vec<Found> {
        match name {
            "crate" => return vec![Found::Module(Vec::new())],
            "self" => return vec![Found::Module(place.to_vec())],
            "super" => return Vec::from_iter(place.split_last().map(|(_, up)| Found::Module(up.to_vec()))),
            _ => {}
        }

        let source = &self.0[place].source;
        let mut found = Vec::new();
        let child = [place, &[name.to_owned()]].concat();
        if self.0.contains_key(&child) {
            found.push(Found::Module(child));
        }
        if source.defined.contains(name) {
            found.push(Found::Item { owner: place.to_vec(), name: name.to_owned() });
        }
        let is_own = !found.is_empty();
        let Some(hops) = hops.checked_sub(1) else { return found };

        // A name of another crate resolves to nothing, but this module passes it on all the same.
        let mut is_imported = false;
        for (_, path) in source.bindings.iter().filter(|(bound, _)| bound == name) {
            is_imported = true;
            found.extend(self.resolve(place, path, hops));
        }
        if found.is_empty() {
            found = self.look_up_in_globs(place, name, hops);
        }

        // The name is not the module's own, so whoever takes it from here depends on this module too.
        if (is_imported || !found.is_empty()) && !is_own {
            found.push(Found::Passed { owner: place.to_vec(), name: name.to_owned() });
        }
        found
    }

    /// What a name means among those that the globs of the module at `place` bring in.
    fn look_up_in_globs(&self, place: &[String], name: &str, hops: usize) -> Vec<Found> {
        let source = &self.0[place].source;
        let mut found = Vec::new();

        // A glob does not bring in the name with which its own path begins.
        let globs = source.bindings.iter().filter(|(bound, path)| bound == "*" && path[0] != name);
        for glob in globs.flat_map(|(_, path)| self.resolve(place, path, hops)) {
            if let Found::Module(other) = glob {
                found.extend(self.look_up(&other, name, hops));
            }
        }

        found
    }
}
