//! `quorate completions` and `quorate man`: both are made from the definition of the command line.

use crate::{failure::Failure, output};
use clap::{Args, Command};
use clap_complete::Shell;
use std::{fs, path::PathBuf};

const COMPLETION_EXAMPLES: &str = "\
Examples:
  quorate completions bash > ~/.local/share/bash-completion/completions/quorate
  quorate completions zsh > \"${fpath[1]}/_quorate\"
  quorate completions fish > ~/.config/fish/completions/quorate.fish";

#[derive(Debug, Args)]
#[command(after_help = COMPLETION_EXAMPLES)]
pub(super) struct CompletionsArgs {
    /// The shell to generate the script for
    #[arg(value_enum, ignore_case = true)]
    shell: Shell,
}

impl CompletionsArgs {
    pub(super) fn run(self, mut root: Command) -> Result<(), Failure> {
        let name = root.get_name().to_owned();

        // Not straight to stdout: the generator panics if the reader is gone.
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut root, name, &mut script);
        output::raw(&script)
    }
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  quorate man ~/.local/share/man/man1 && man quorate-job-submit")]
pub(super) struct ManArgs {
    /// The directory for quorate.1 and one page per command; existing pages are overwritten
    directory: PathBuf,
}

impl ManArgs {
    pub(super) fn run(self, root: Command) -> Result<(), Failure> {
        let directory = &self.directory;

        fs::create_dir_all(directory).and_then(|()| clap_mangen::generate_to(root, directory)).map_err(
            |error| {
                Failure::refused(format!("the pages cannot be written to {}: {error}", directory.display()))
            },
        )
    }
}
