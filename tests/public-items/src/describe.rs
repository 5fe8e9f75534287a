//! Writes down all that a program can rely on of each item that it can reach.

use crate::{
    builds::{self, Conditions},
    list::{EXHAUSTIVE, HEAD, Items, Members},
    names::Names,
    signature::{Writer, foreign_name, join, last_step, text},
    tree::{ItemId, ModuleId, Reach, Target, Tree, reach},
};
use anyhow::{Context as _, Result, bail, ensure};
use proc_macro2::TokenTree;
use std::collections::BTreeSet;
use syn::{Fields, ImplItem, Item, Meta, TraitItem};

pub(crate) fn describe(tree: &Tree, released: &Items) -> Result<Items> {
    let names = Names::new(tree, released)?;
    let mut items = Items::new();
    let mut open = Vec::new();

    for (target, paths) in &names.paths {
        let kind = names.kind(target);
        // Each path of a foreign item is listed by itself. So is each of a module: one may get items that another lacks.
        match target {
            Target::Item(id) => open.push(*id),
            Target::Module(_) => items.extend(paths.iter().map(|path| bare(kind, path, ""))),
            Target::Foreign(to) => items.extend(paths.iter().map(|path| bare(kind, path, &foreign_name(to)))),
        }
    }
    for (library, root) in &tree.roots {
        let features = &tree.module(*root).conditions.library.features;
        items.extend(features.iter().map(|feature| bare("feature", &format!("{library}/{feature}"), "")));
    }

    // Signatures lead to further types, whose methods lead to further ones.
    let mut reached = BTreeSet::new();
    let mut blocks =
        Vec::from_iter(tree.impls.iter().filter_map(|(module, block)| Block::new(&names, *module, block)));
    while !open.is_empty() {
        while let Some(id) = open.pop() {
            if reached.insert(id) {
                let mut entry = Entry::new(&names, tree.item(id).module);
                let key = key_of(&names, id);
                entry
                    .add_item(id)
                    .and_then(|()| entry.finish(items.entry(key.clone()).or_default(), &mut open))
                    .context(key)?;
            }
        }

        for block in blocks.extract_if(.., |block| block.needs.iter().all(|id| reached.contains(id))) {
            let mut entry = Entry::new(&names, block.module);
            let key = key_of(&names, block.needs[0]);
            entry
                .add_block(block.syntax)
                .and_then(|()| entry.finish(items.entry(key.clone()).or_default(), &mut open))
                .context(key)?;
        }
    }
    Ok(items)
}

/// An item without members.
fn bare(kind: &str, name: &str, head: &str) -> (String, Members) {
    (format!("{kind} {name}"), Members::from([(HEAD.to_owned(), head.to_owned())]))
}

fn key_of(names: &Names, id: ItemId) -> String {
    format!("{} {}", names.tree.item(id).kind, names.of(id))
}

/// An `impl` block.
struct Block<'a> {
    module: ModuleId,
    syntax: &'a syn::ItemImpl,
    /// The items in its first line. It is public if all of them are, and is listed under the first.
    needs: Vec<ItemId>,
}

impl<'a> Block<'a> {
    /// `None` if it is about no item of the libraries.
    fn new(names: &Names, module: ModuleId, syntax: &'a syn::ItemImpl) -> Option<Self> {
        let mut writer = Writer::new(names, module);
        writer.of_type(&syntax.self_ty);
        if let Some((path, _)) = &syntax.trait_ {
            writer.of_trait(path);
        }

        let needs = writer.mentioned;
        (!needs.is_empty()).then_some(Self { module, syntax, needs })
    }
}

/// Collects the members that an item or an `impl` block brings.
struct Entry<'a> {
    names: &'a Names<'a>,
    conditions: Conditions<'a>,
    writer: Writer<'a>,
    members: Vec<(String, String)>,
}

impl<'a> Entry<'a> {
    fn new(names: &'a Names<'a>, module: ModuleId) -> Self {
        let conditions = names.tree.module(module).conditions;
        Self { names, conditions, writer: Writer::new(names, module), members: Vec::new() }
    }

    fn add(&mut self, key: impl Into<String>, text: impl Into<String>) {
        self.members.push((key.into(), text.into()));
    }

    /// Moves the members into the list, and the types that they have mentioned into `open`.
    fn finish(self, listed: &mut Members, open: &mut Vec<ItemId>) -> Result<()> {
        if let Some(path) = self.writer.lost {
            bail!(
                "the path `{path}` leads nowhere, as far as tests/public-items/src/resolve.rs understands it"
            );
        }

        for (key, text) in self.members {
            ensure!(
                !listed.contains_key(&key),
                "`{key}` is there twice: two types without a path need two names"
            );
            listed.insert(key, text);
        }

        // A program can do nothing with a type that is not `pub`, but a generic alias stands for other types.
        let tree = self.names.tree;
        let is_usable = |id: &ItemId| tree.item(*id).reach == Reach::Public || tree.item(*id).kind == "type";
        open.extend(self.writer.mentioned.into_iter().filter(is_usable));
        Ok(())
    }

    fn add_item(&mut self, id: ItemId) -> Result<()> {
        let item = self.names.tree.item(id);
        for path in self.names.paths.get(&Target::Item(id)).into_iter().flatten().skip(1) {
            self.add(format!("path {path}"), "");
        }

        let head = match &item.syntax {
            Item::Const(constant) => self.writer.of_type(&constant.ty),
            Item::Static(value) => self.writer.of_type(&value.ty),
            Item::Fn(function) => self.writer.of_function(&function.sig),
            Item::Macro(definition) => self.add_rules(&definition.mac),
            Item::Type(alias) => {
                join([self.writer.of_type(&alias.ty), self.writer.of_generics(&alias.generics)])
            }
            Item::Struct(syntax) => {
                let form = self.add_fields("", &syntax.fields, &item.attributes)?;
                join([form, self.writer.of_generics(&syntax.generics)])
            }
            Item::Enum(syntax) => self.add_enum(syntax, &item.attributes)?,
            Item::Trait(syntax) => self.add_trait(syntax, &item.attributes)?,
            _ => unreachable!("the tree has no other items"),
        };
        self.add(HEAD, head);
        self.add_derived(&item.attributes)
    }

    /// What each rule of a macro takes. Callers rely on that as on the signature of a function.
    fn add_rules(&mut self, definition: &syn::Macro) -> String {
        let sides =
            definition.tokens.clone().into_iter().filter(|token| matches!(token, TokenTree::Group(_)));
        for (number, takes) in sides.step_by(2).enumerate() {
            self.add(format!("rule {}", number + 1), text(&takes));
        }
        String::new()
    }

    fn add_derived(&mut self, attributes: &[Meta]) -> Result<()> {
        for attribute in attributes {
            if attribute.path().is_ident("repr") {
                self.add(text(attribute), "");
            } else if attribute.path().is_ident("derive") {
                for derived in builds::arguments(attribute.require_list()?)? {
                    let derived = text(&derived);
                    let name = last_step(&derived);
                    self.add(format!("impl {name}"), "");

                    // The derive of thiserror brings a second trait.
                    if name == "Error" {
                        self.add("impl Display", "");
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the fields of a struct, or of the variant that `prefix` names. Returns how programs write it.
    fn add_fields(&mut self, prefix: &str, fields: &Fields, attributes: &[Meta]) -> Result<String> {
        let mut is_exhaustive = builds::find(attributes, "non_exhaustive").is_none();
        let mut number = 0;

        for field in fields {
            let Some(attributes) = self.conditions.apply(&field.attrs)? else { continue };
            let name = field.ident.as_ref().map_or_else(|| number.to_string(), ToString::to_string);
            number += 1;

            if builds::find(&attributes, "from").is_some() {
                let from = self.writer.of_type(&field.ty);
                self.add(format!("impl From<{from}>"), "");
            }

            // The fields of a variant are as public as their enum.
            if prefix.is_empty() && reach(&field.vis) != Reach::Public {
                is_exhaustive = false;
            } else {
                let described = join([self.writer.of_type(&field.ty), encoding(&attributes)]);
                self.add(format!("field {prefix}{name}"), described);
            }
        }

        Ok(match fields {
            _ if !is_exhaustive => String::new(),
            Fields::Named(_) => format!("{EXHAUSTIVE} {{..}}"),
            Fields::Unnamed(_) => format!("{EXHAUSTIVE} (..)"),
            Fields::Unit => EXHAUSTIVE.to_owned(),
        })
    }

    fn add_enum(&mut self, syntax: &syn::ItemEnum, attributes: &[Meta]) -> Result<String> {
        let mut order = Vec::new();

        for variant in &syntax.variants {
            let Some(attributes) = self.conditions.apply(&variant.attrs)? else { continue };
            let name = variant.ident.to_string();
            let form = self.add_fields(&format!("{name}."), &variant.fields, &attributes)?;
            let number =
                variant.discriminant.iter().map(|(_, it)| format!("= {}", self.writer.of_expression(it)));
            let number = join(number);

            self.add(format!("variant {name}"), join([form, number, encoding(&attributes)]));
            order.push(name);
        }
        self.add("order", order.join(" "));

        let form = if builds::find(attributes, "non_exhaustive").is_none() { EXHAUSTIVE } else { "" };
        Ok(join([form.to_owned(), self.writer.of_generics(&syntax.generics)]))
    }

    fn add_trait(&mut self, syntax: &syn::ItemTrait, attributes: &[Meta]) -> Result<String> {
        for member in &syntax.items {
            let (attributes, key, is_required) = match member {
                TraitItem::Fn(it) => (&it.attrs, format!("fn {}", it.sig.ident), it.default.is_none()),
                TraitItem::Const(it) => (&it.attrs, format!("const {}", it.ident), it.default.is_none()),
                TraitItem::Type(it) => (&it.attrs, format!("type {}", it.ident), it.default.is_none()),
                _ => bail!("`{}` in a public trait is not understood: write it out", text(member)),
            };
            if self.conditions.apply(attributes)?.is_none() {
                continue;
            }

            let described = match member {
                TraitItem::Fn(it) => self.writer.of_function(&it.sig),
                TraitItem::Const(it) => self.writer.of_type(&it.ty),
                TraitItem::Type(it) => {
                    join([self.writer.of_bounds(&it.bounds), self.writer.of_generics(&it.generics)])
                }
                _ => unreachable!("refused above"),
            };
            if is_required {
                self.add(format!("required {key}"), "");
            }
            self.add(key, described);
        }

        // That attribute changes the type of each `async fn`.
        let boxed = if builds::find(attributes, "async_trait").is_some() { "#[async_trait]" } else { "" };
        Ok(join([
            boxed.to_owned(),
            self.writer.of_bounds(&syntax.supertraits),
            self.writer.of_generics(&syntax.generics),
        ]))
    }

    fn add_block(&mut self, block: &syn::ItemImpl) -> Result<()> {
        let own_type = self.writer.of_type(&block.self_ty);
        let is_plain = self.writer.mentioned.first().is_some_and(|id| self.names.of(*id) == own_type);
        let subject = if is_plain { String::new() } else { format!("for {own_type}") };
        let generics = self.writer.of_generics(&block.generics);

        match &block.trait_ {
            Some((path, _)) => self.add_trait_impl(block, path, subject, generics),
            None => self.add_methods(block, &subject, &generics),
        }
    }

    fn add_trait_impl(
        &mut self,
        block: &syn::ItemImpl,
        path: &syn::Path,
        subject: String,
        generics: String,
    ) -> Result<()> {
        // A derive names only the last step of its trait, and may take the place of a block.
        let name = last_step(&self.writer.of_trait(path)).to_owned();

        let mut parts = vec![generics];
        for member in &block.items {
            if let ImplItem::Type(associated) = member
                && self.conditions.apply(&associated.attrs)?.is_some()
            {
                parts.push(format!("{} = {};", associated.ident, self.writer.of_type(&associated.ty)));
            }
        }

        parts.sort();
        self.add(join([format!("impl {name}"), subject]), join(parts));
        Ok(())
    }

    fn add_methods(&mut self, block: &syn::ItemImpl, subject: &str, generics: &str) -> Result<()> {
        let context = if generics.is_empty() { String::new() } else { format!("in impl{generics}") };

        for member in &block.items {
            let (key, described) = match member {
                ImplItem::Fn(it) if self.is_public(&it.vis, &it.attrs)? => {
                    (format!("fn {}", it.sig.ident), self.writer.of_function(&it.sig))
                }
                ImplItem::Const(it) if self.is_public(&it.vis, &it.attrs)? => {
                    (format!("const {}", it.ident), self.writer.of_type(&it.ty))
                }
                ImplItem::Fn(_) | ImplItem::Const(_) => continue,
                _ => bail!(
                    "`{}` among the methods of a public type is not understood: write it out",
                    text(member)
                ),
            };
            self.add(join([key, subject.to_owned()]), join([described, context.clone()]));
        }
        Ok(())
    }

    fn is_public(&self, visibility: &syn::Visibility, attributes: &[syn::Attribute]) -> Result<bool> {
        Ok(reach(visibility) == Reach::Public && self.conditions.apply(attributes)?.is_some())
    }
}

/// The number and the kind that a field of a message has on the wire. Its getters follow from them too.
fn encoding(attributes: &[Meta]) -> String {
    builds::find(attributes, "prost")
        .map(|found| text(found).replace(" = ", "=").replace('"', ""))
        .unwrap_or_default()
}
