//! The modules of all libraries in one build, with what each declares and imports.

use crate::{
    builds::{self, Build, Conditions},
    files::Files,
    macros::Macro,
    workspace::Library,
};
use anyhow::{Context as _, Result, bail, ensure};
use proc_macro2::TokenTree;
use quote::ToTokens as _;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};
use syn::{Attribute, Item, Meta, UseTree, Visibility};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ModuleId(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ItemId(usize);

/// What a name stands for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    Module(ModuleId),
    Item(ItemId),
    /// A path that leads to nothing that the libraries declare.
    Foreign(Vec<String>),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reach {
    Private,
    /// `pub(crate)` and its kin.
    Restricted,
    Public,
}

pub(crate) enum Origin {
    Declared(Target),
    Imported(Vec<String>),
}

pub(crate) struct Module<'a> {
    pub(crate) name: String,
    pub(crate) parent: Option<ModuleId>,
    pub(crate) conditions: Conditions<'a>,
    /// A type and a function may share a name.
    pub(crate) names: BTreeMap<String, Vec<(Reach, Origin)>>,
    pub(crate) globs: Vec<(Reach, Vec<String>)>,
}

pub(crate) struct Declared {
    pub(crate) name: String,
    /// Its keyword, such as `struct`.
    pub(crate) kind: &'static str,
    pub(crate) reach: Reach,
    pub(crate) module: ModuleId,
    pub(crate) attributes: Vec<Meta>,
    pub(crate) syntax: Item,
}

#[derive(Default)]
pub(crate) struct Tree<'a> {
    pub(crate) roots: BTreeMap<String, ModuleId>,
    pub(crate) impls: Vec<(ModuleId, syn::ItemImpl)>,
    modules: Vec<Module<'a>>,
    items: Vec<Declared>,
}

impl<'a> Tree<'a> {
    pub(crate) fn read(libraries: &'a [Library], files: &Files, build: &'a Build) -> Result<Self> {
        let mut tree = Self::default();

        for library in libraries.iter().filter(|library| !build.without.contains(&library.name.as_str())) {
            let root = tree.add_module(&library.name, None, Conditions { build, library });
            tree.roots.insert(library.name.clone(), root);

            let mut reader = Reader { tree: &mut tree, files, macros: BTreeMap::new() };
            reader.read_file(root, std::slice::from_ref(&library.file))?;
        }
        Ok(tree)
    }

    pub(crate) fn module(&self, id: ModuleId) -> &Module<'a> {
        &self.modules[id.0]
    }

    pub(crate) fn item(&self, id: ItemId) -> &Declared {
        &self.items[id.0]
    }

    fn add_module(&mut self, name: &str, parent: Option<ModuleId>, conditions: Conditions<'a>) -> ModuleId {
        let name = name.to_owned();
        self.modules.push(Module { name, parent, conditions, names: BTreeMap::new(), globs: Vec::new() });
        ModuleId(self.modules.len() - 1)
    }

    fn bind(&mut self, module: ModuleId, name: String, reach: Reach, origin: Origin) {
        if name != "_" {
            self.modules[module.0].names.entry(name).or_default().push((reach, origin));
        }
    }

    fn import(&mut self, module: ModuleId, reach: Reach, before: &[String], tree: &UseTree) {
        let path_to = |name: &syn::Ident| {
            let mut path = before.to_vec();
            if name != "self" || before.is_empty() {
                path.push(name.to_string());
            }
            path
        };

        match tree {
            UseTree::Path(step) => self.import(module, reach, &path_to(&step.ident), &step.tree),
            UseTree::Name(last) => {
                let path = path_to(&last.ident);
                self.bind(module, path[path.len() - 1].clone(), reach, Origin::Imported(path));
            }
            UseTree::Rename(last) => {
                self.bind(module, last.rename.to_string(), reach, Origin::Imported(path_to(&last.ident)));
            }
            UseTree::Glob(_) => self.modules[module.0].globs.push((reach, before.to_vec())),
            UseTree::Group(group) => {
                for inner in &group.items {
                    self.import(module, reach, before, inner);
                }
            }
        }
    }
}

pub(crate) const fn reach(visibility: &Visibility) -> Reach {
    match visibility {
        Visibility::Public(_) => Reach::Public,
        Visibility::Restricted(_) => Reach::Restricted,
        Visibility::Inherited => Reach::Private,
    }
}

/// Adds the files of one library to the tree.
struct Reader<'a, 'b> {
    tree: &'b mut Tree<'a>,
    files: &'b Files,
    /// By their bare names. A later one replaces an earlier one, as it does for the compiler.
    macros: BTreeMap<String, Macro>,
}

/// Where items stand.
#[derive(Clone, Copy)]
struct Place<'a> {
    module: ModuleId,
    file: &'a Path,
    /// The folder with the files of the module's children.
    folder: &'a Path,
}

impl Reader<'_, '_> {
    fn read_file(&mut self, module: ModuleId, candidates: &[PathBuf]) -> Result<()> {
        let (file, syntax) = self.files.first_of(candidates)?;
        let owns_folder = file.ends_with("mod.rs") || file.ends_with("lib.rs");
        let folder = if owns_folder { file.with_file_name("") } else { file.with_extension("") };

        if self.tree.module(module).conditions.apply(&syntax.attrs)?.is_none() {
            return Ok(());
        }
        self.read_items(Place { module, file, folder: &folder }, &syntax.items)
            .with_context(|| file.display().to_string())
    }

    fn read_items(&mut self, place: Place, items: &[Item]) -> Result<()> {
        for item in items {
            let Some(attributes) = self.tree.module(place.module).conditions.apply(attributes_of(item)?)?
            else {
                continue;
            };

            match item {
                Item::Use(import) => self.tree.import(place.module, reach(&import.vis), &[], &import.tree),
                Item::Impl(block) => self.tree.impls.push((place.module, block.clone())),
                Item::Mod(child) => self.read_module(place, child, &attributes)?,
                Item::Macro(call) => {
                    let name =
                        call.mac.path.segments.last().context("a macro has no name")?.ident.to_string();
                    self.read_macro(place, &name, call, &attributes).with_context(|| format!("{name}!"))?;
                }
                _ => self.declare(place.module, item, attributes),
            }
        }
        Ok(())
    }

    fn declare(&mut self, module: ModuleId, item: &Item, attributes: Vec<Meta>) {
        let (kind, name, visibility) = match item {
            Item::Const(item) => ("const", &item.ident, &item.vis),
            Item::Enum(item) => ("enum", &item.ident, &item.vis),
            Item::Fn(item) => ("fn", &item.sig.ident, &item.vis),
            Item::Macro(syn::ItemMacro { ident: Some(name), .. }) => ("macro", name, &syn::parse_quote!(pub)),
            Item::Static(item) => ("static", &item.ident, &item.vis),
            Item::Struct(item) => ("struct", &item.ident, &item.vis),
            Item::Trait(item) => ("trait", &item.ident, &item.vis),
            Item::Type(item) => ("type", &item.ident, &item.vis),
            _ => unreachable!("`attributes_of` refuses all other items"),
        };
        let name = name.to_string();
        let reach = reach(visibility);

        let target = Target::Item(ItemId(self.tree.items.len()));
        self.tree.bind(module, name.clone(), reach, Origin::Declared(target));
        self.tree.items.push(Declared { name, kind, reach, module, attributes, syntax: item.clone() });
    }

    fn read_module(&mut self, place: Place, child: &syn::ItemMod, attributes: &[Meta]) -> Result<()> {
        let name = child.ident.to_string();
        let module =
            self.tree.add_module(&name, Some(place.module), self.tree.module(place.module).conditions);
        let folder = place.folder.join(name.trim_start_matches("r#"));
        self.tree.bind(place.module, name, reach(&child.vis), Origin::Declared(Target::Module(module)));

        if let Some((_, items)) = &child.content {
            self.read_items(Place { module, file: place.file, folder: &folder }, items)
        } else if let Some(path) = builds::find(attributes, "path") {
            self.read_file(module, &[place.file.with_file_name(builds::text_of(path)?)])
        } else {
            self.read_file(module, &[folder.with_extension("rs"), folder.join("mod.rs")])
        }
    }

    fn read_macro(
        &mut self,
        place: Place,
        name: &str,
        call: &syn::ItemMacro,
        attributes: &[Meta],
    ) -> Result<()> {
        let arguments = &call.mac.tokens;

        if let Some(defined) = &call.ident {
            if builds::find(attributes, "macro_export").is_some() {
                // An exported macro is an item of the library's root, wherever it stands.
                let root = self.tree.roots[&self.tree.module(place.module).conditions.library.name];
                self.declare(root, &Item::Macro(call.clone()), attributes.to_vec());
            }
            self.macros.insert(defined.to_string(), Macro::parse(arguments.clone())?);
        } else if let Some(own) = self.macros.get(name) {
            let expanded: syn::File = syn::parse2(own.expand(arguments)?)?;
            self.read_items(place, &expanded.items)?;
        } else if name == "include_proto" {
            let package = syn::parse2::<syn::LitStr>(arguments.clone())?.value();
            self.read_file(place.module, &[Path::new(env!("OUT_DIR")).join(format!("{package}.rs"))])?;
        } else if name == "thread_local" {
            let tokens = Vec::from_iter(arguments.clone());
            let is_public =
                |pair: &[TokenTree]| pair[0].to_string() == "pub" && pair[1].to_string() == "static";
            ensure!(!tokens.windows(2).any(is_public), "a public key cannot be checked: make it pub(crate)");
        } else {
            bail!("it may declare public items, and is not understood: see tests/public-items/src/tree.rs");
        }
        Ok(())
    }
}

fn attributes_of(item: &Item) -> Result<&[Attribute]> {
    Ok(match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Macro(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => bail!("`{}` is not understood: see tests/public-items/src/tree.rs", item.to_token_stream()),
    })
}
