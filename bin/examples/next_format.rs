//! `quorate` with one more feature level, for tests of upgrades. The feature `next-format` gives the same program, but compiles
//! the whole library again.

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    quorate::main_with_next_format()
}
