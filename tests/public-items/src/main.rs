//! Holds the public items of the libraries against the list that was made at the last release. Its tests do that in seconds, since
//! they only read the sources. As a program, it prints the list of this checkout. `tests/released/README.md` has the rules.
//!
//! | step | module |
//! |---|---|
//! | find the libraries, and read their files | `workspace`, `files` |
//! | for each build, put their modules together | `builds`, `macros`, `tree` |
//! | find the paths by which a program names each item | `resolve`, `names` |
//! | write down what a program relies on | `describe`, `signature`, `list` |
//! | compare | `rules` |

mod builds;
mod describe;
mod files;
mod list;
mod macros;
mod names;
mod resolve;
#[cfg(test)]
mod rules;
mod signature;
#[cfg(test)]
mod tests;
mod tree;
mod workspace;

use anyhow::{Context as _, Result, ensure};
use files::Files;
use list::List;
use std::{
    env,
    io::{self, Write as _},
};
use workspace::Library;

/// The public items of these libraries. One that has several paths is listed under the path that it has in `released`.
fn read(libraries: &[Library], files: &Files, released: &List) -> Result<List> {
    let mut list = List::default();

    for build in &builds::BUILDS {
        let items = tree::Tree::read(libraries, files, build)
            .and_then(|tree| describe::describe(&tree, released.of(build.name)))
            .with_context(|| format!("in the build `{}`", build.name))?;
        list.builds.insert(build.name.to_owned(), items);
    }
    Ok(list)
}

fn main() -> Result<()> {
    ensure!(
        env::args().len() == 1,
        "this program takes no arguments: it prints the public items of the libraries"
    );

    let list = read(&workspace::libraries()?, &Files::on_disk(), &List::default())?;
    Ok(io::stdout().write_all(list.to_string().as_bytes())?)
}
