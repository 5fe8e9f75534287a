//! Compiles the programs of the targets, so that they are checked and linted without a second build of all of Quorate.

#![expect(dead_code, reason = "each of these `main` functions belongs to a program of its own")]

#[path = "../../fuzz_targets/authority.rs"]
mod authority;
#[path = "../../fuzz_targets/binlog.rs"]
mod binlog;
#[path = "../../fuzz_targets/etcd_files.rs"]
mod etcd_files;
#[path = "../../fuzz_targets/grpc.rs"]
mod grpc;
#[path = "../../fuzz_targets/job_file.rs"]
mod job_file;
#[path = "../../fuzz_targets/json_route.rs"]
mod json_route;
#[path = "../../examples/replay-corpus.rs"]
mod replay_corpus;
#[path = "../../fuzz_targets/settings.rs"]
mod settings;
#[path = "../../fuzz_targets/snapshot.rs"]
mod snapshot;
#[path = "../../fuzz_targets/value.rs"]
mod value;
#[path = "../../fuzz_targets/wal.rs"]
mod wal;
