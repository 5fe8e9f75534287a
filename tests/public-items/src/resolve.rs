//! Follows paths through modules, imports and globs.

use crate::tree::{ModuleId, Origin, Reach, Target, Tree};
use anyhow::{Result, bail};
use std::{collections::BTreeSet, iter};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Namespace {
    /// Modules too.
    Types,
    Values,
}

pub(crate) struct Resolver<'a> {
    tree: &'a Tree<'a>,
    /// The lookups that wait for the current one. Globs may import each other, and an import may name itself.
    open: Vec<(ModuleId, String, Namespace)>,
}

impl<'a> Resolver<'a> {
    pub(crate) const fn new(tree: &'a Tree<'a>) -> Self {
        Self { tree, open: Vec::new() }
    }

    /// What a path leads to, and how many of its steps do that. The others name a part of an item, such as a variant.
    pub(crate) fn path(
        &mut self,
        from: ModuleId,
        path: &[String],
        space: Namespace,
    ) -> Option<(Target, usize)> {
        let mut target = Target::Module(from);

        for (number, step) in path.iter().enumerate() {
            let space = if number + 1 == path.len() { space } else { Namespace::Types };
            let module = match target {
                Target::Module(module) => module,
                Target::Item(_) => return Some((target, number)),
                Target::Foreign(before) => {
                    return Some((Target::Foreign([&before, &path[number..]].concat()), path.len()));
                }
            };

            target = match step.as_str() {
                "crate" => Target::Module(self.ancestors(module).last()?),
                "self" => Target::Module(module),
                "super" => Target::Module(self.tree.module(module).parent?),
                _ => match self.name(module, step, space) {
                    Some((_, target)) => target,
                    None if number > 0 => return None,
                    None => match self.tree.roots.get(step) {
                        Some(root) => Target::Module(*root),
                        None => Target::Foreign(vec![step.clone()]),
                    },
                },
            };
        }
        Some((target, path.len()))
    }

    /// All that a program finds in a module, by name.
    pub(crate) fn exports(&mut self, module: ModuleId) -> Result<BTreeSet<(String, Target)>> {
        let mut names = BTreeSet::new();
        self.add_names(module, &mut Vec::new(), &mut names)?;

        let mut exports = BTreeSet::new();
        for name in names {
            let found = [Namespace::Types, Namespace::Values].map(|space| self.name(module, name, space));
            if found.iter().all(Option::is_none) {
                bail!("the export `{name}` of the module `{}` leads nowhere", self.tree.module(module).name);
            }

            for (reach, target) in found.into_iter().flatten() {
                if reach == Reach::Public {
                    exports.insert((name.clone(), target));
                }
            }
        }
        Ok(exports)
    }

    /// The names that a module marks as public, itself or through globs.
    fn add_names(
        &mut self,
        id: ModuleId,
        seen: &mut Vec<ModuleId>,
        names: &mut BTreeSet<&'a String>,
    ) -> Result<()> {
        if seen.contains(&id) {
            return Ok(());
        }
        seen.push(id);

        let module = self.tree.module(id);
        for (name, origins) in &module.names {
            if origins.iter().any(|(reach, _)| *reach == Reach::Public) {
                names.insert(name);
            }
        }

        for (_, path) in module.globs.iter().filter(|(reach, _)| *reach == Reach::Public) {
            match self.path(id, path, Namespace::Types) {
                Some((Target::Module(inner), _)) => self.add_names(inner, seen, names)?,
                _ => bail!("what `pub use {}::*` exports is not known: name each item", path.join("::")),
            }
        }
        Ok(())
    }

    fn name(&mut self, module: ModuleId, name: &str, space: Namespace) -> Option<(Reach, Target)> {
        let lookup = (module, name.to_owned(), space);
        if self.open.contains(&lookup) {
            return None;
        }

        self.open.push(lookup);
        let found = self.named(module, name, space).or_else(|| self.through_globs(module, name, space));
        self.open.pop();
        found
    }

    fn named(&mut self, module: ModuleId, name: &str, space: Namespace) -> Option<(Reach, Target)> {
        let mut foreign = None;

        for (reach, origin) in self.tree.module(module).names.get(name)? {
            let target = match origin {
                Origin::Declared(target) => target.clone(),
                Origin::Imported(path) if self.is_only_in_other(module, path, space) => continue,
                Origin::Imported(path) => match self.path(module, path, space) {
                    Some((target, steps)) if steps == path.len() => target,
                    Some(_) => Target::Foreign(path.clone()),
                    None => continue,
                },
            };

            let own_space = match &target {
                Target::Item(id) if matches!(self.tree.item(*id).kind, "const" | "fn" | "static") => {
                    Namespace::Values
                }
                Target::Item(_) | Target::Module(_) => Namespace::Types,
                // The namespace of a foreign item is not known, so it counts where no own item does.
                Target::Foreign(_) => {
                    foreign = Some((*reach, target));
                    continue;
                }
            };
            if own_space == space {
                return Some((*reach, target));
            }
        }
        foreign
    }

    /// Whether an import names something of its own module that is not in this namespace, and so no other crate.
    fn is_only_in_other(&mut self, module: ModuleId, path: &[String], space: Namespace) -> bool {
        let [name] = path else { return false };
        let other = if space == Namespace::Types { Namespace::Values } else { Namespace::Types };
        self.name(module, name, space).is_none() && self.name(module, name, other).is_some()
    }

    fn through_globs(&mut self, module: ModuleId, name: &str, space: Namespace) -> Option<(Reach, Target)> {
        let mut widest: Option<(Reach, Target)> = None;

        for (reach, path) in &self.tree.module(module).globs {
            if let Some((Target::Module(inner), _)) = self.path(module, path, Namespace::Types)
                && let Some((inner_reach, target)) = self.name(inner, name, space)
                && (inner_reach > Reach::Private || self.ancestors(module).any(|above| above == inner))
            {
                widest = widest.max(Some((inner_reach.min(*reach), target)));
            }
        }
        widest
    }

    /// The module itself first, the root of its library last.
    fn ancestors(&self, module: ModuleId) -> impl Iterator<Item = ModuleId> {
        iter::successors(Some(module), |module| self.tree.module(*module).parent)
    }
}
