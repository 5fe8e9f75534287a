//! Runs each target on each file of its corpus, and on nothing else. `cargo xtask coverage` measures this program.

use std::fs;

fn main() -> std::io::Result<()> {
    for (name, target) in quorate_fuzz::TARGETS {
        for file in fs::read_dir(quorate_fuzz::corpus::folder(name))? {
            target(&fs::read(file?.path())?);
        }
    }
    Ok(())
}
