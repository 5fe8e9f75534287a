//! Gives each item one name that does not depend on the file in which it is declared.

use crate::{
    list::Items,
    resolve::Resolver,
    tree::{ItemId, ModuleId, Target, Tree},
};
use anyhow::Result;
use std::collections::BTreeMap;

pub(crate) struct Names<'a> {
    pub(crate) tree: &'a Tree<'a>,
    /// The paths by which programs reach each item. The first is its name.
    pub(crate) paths: BTreeMap<Target, Vec<String>>,
}

impl<'a> Names<'a> {
    pub(crate) fn new(tree: &'a Tree<'a>, released: &Items) -> Result<Self> {
        let mut found = Self { tree, paths: BTreeMap::new() };
        for (library, root) in &tree.roots {
            found.walk(&Target::Module(*root), library, &mut Vec::new())?;
        }

        let mut names = Self { tree, paths: BTreeMap::new() };
        for (target, mut paths) in found.paths {
            let kind = names.kind(&target);
            let is_released = |path: &String| released.contains_key(&format!("{kind} {path}"));
            if let Target::Item(id) = target {
                paths.extend(Some(names.without_path(id)).filter(is_released));
            }

            // A new path must not rename an item, or every signature that has it would look changed.
            paths
                .sort_by_cached_key(|path| (!is_released(path), names.distance(&target, path), path.clone()));
            names.paths.insert(target, paths);
        }
        Ok(names)
    }

    pub(crate) fn kind(&self, target: &Target) -> &'static str {
        match target {
            Target::Module(_) => "mod",
            Target::Item(id) => self.tree.item(*id).kind,
            Target::Foreign(_) => "use",
        }
    }

    pub(crate) fn of(&self, id: ItemId) -> String {
        self.paths.get(&Target::Item(id)).map_or_else(|| self.without_path(id), |paths| paths[0].clone())
    }

    /// A program can use a type that a public function returns, even if no path leads to it.
    fn without_path(&self, id: ItemId) -> String {
        let item = self.tree.item(id);
        format!("{}::_::{}", self.tree.module(item.module).conditions.library.name, item.name)
    }

    /// The best name is in the item's own library, is no alias, and is short.
    fn distance(&self, target: &Target, path: &str) -> (bool, bool, usize) {
        let steps = Vec::from_iter(path.split("::"));
        let (module, name) = match target {
            Target::Module(id) => (*id, &self.tree.module(*id).name),
            Target::Item(id) => (self.tree.item(*id).module, &self.tree.item(*id).name),
            Target::Foreign(_) => return (false, false, steps.len()),
        };

        let library = &self.tree.module(module).conditions.library.name;
        (steps[0] != library, steps[steps.len() - 1] != name, steps.len())
    }

    fn walk(&mut self, target: &Target, path: &str, above: &mut Vec<ModuleId>) -> Result<()> {
        self.paths.entry(target.clone()).or_default().push(path.to_owned());

        if let Target::Module(module) = *target
            && !above.contains(&module)
        {
            above.push(module);
            for (name, inner) in Resolver::new(self.tree).exports(module)? {
                self.walk(&inner, &format!("{path}::{name}"), above)?;
            }
            above.pop();
        }
        Ok(())
    }
}
