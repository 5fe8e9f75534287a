//! A master that manages shards. It has all commands of `quorate`: try `shard-manager dev`.

fn main() -> std::process::ExitCode {
    #[cfg(not(madsim))]
    return quorate::main_with::<shard_manager::ShardManager>();
    #[cfg(madsim)]
    unreachable!("a build for madsim is only for tests")
}
