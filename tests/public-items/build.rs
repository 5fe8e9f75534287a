//! Generates the code of `quorate-proto` once more, because cargo tells no crate where that of another one is.

#[allow(dead_code, reason = "its `main` is for its own crate")]
#[path = "../../proto/build.rs"]
mod proto;

use std::{env, error::Error};

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=../../proto/proto");

    env::set_current_dir("../../proto")?;
    proto::generate(true, true)
}
