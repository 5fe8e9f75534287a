//! Compiles the .proto files with protox, so that no protoc has to be installed.

mod over_bytes;
mod requests;

use heck::ToUpperCamelCase as _;
use over_bytes::OverBytes;
use protox::prost_reflect::DescriptorPool;
use std::{env, error::Error, fs, io::Write as _, path::PathBuf};

const FILES: [&str; 60] = [
    "proto/etcd/mvcc.proto",
    "proto/etcd/kv.proto",
    "proto/etcd/watch.proto",
    "proto/etcd/lease.proto",
    "proto/etcd/cluster.proto",
    "proto/etcd/maintenance.proto",
    "proto/etcd/permission.proto",
    "proto/etcd/auth.proto",
    "proto/etcd/lock.proto",
    "proto/etcd/election.proto",
    "proto/grpc/health/v1/health.proto",
    "proto/quorate/v1/job_options.proto",
    "proto/quorate/v1/records.proto",
    "proto/quorate/v1/members.proto",
    "proto/quorate/v1/sessions.proto",
    "proto/quorate/v1/timestamps.proto",
    "proto/quorate/v1/refusal.proto",
    "proto/quorate/v1/collections.proto",
    "proto/quorate/v1/configuration.proto",
    "proto/quorate/v1/feeds.proto",
    "proto/quorate/v1/participants.proto",
    "proto/quorate/v1/tenants.proto",
    "proto/quorate/v1/keys.proto",
    "proto/quorate/v1/api.proto",
    "proto/quorate/v1/job_control.proto",
    "proto/quorate/v1/job_extension.proto",
    "proto/quorate/v1/engine.proto",
    "proto/quorate/v1/users.proto",
    "proto/quorate/v1/sources.proto",
    "proto/quorate/v1/workers.proto",
    "proto/quorate/v1/overview.proto",
    "proto/quorate/v1/envelope.proto",
    "proto/quorate/v1/executor.proto",
    "proto/quorate/v1/peer.proto",
    "proto/quorate/v1/stream.proto",
    "proto/quorate/v1/takeover.proto",
    "proto/quorate/v1/values.proto",
    "proto/quorate/v2/job_definition.proto",
    "proto/quorate/v2/jobs.proto",
    "proto/quorate/v2/services.proto",
    "proto/quorate/v2/doctor.proto",
    "proto/quorate/v2/backups.proto",
    "proto/quorate/v2/sessions.proto",
    "proto/quorate/v2/simulations.proto",
    "proto/quorate/v2/keys.proto",
    "proto/quorate/v2/logins.proto",
    "proto/quorate/v2/sources.proto",
    "proto/quorate/v2/channels.proto",
    "proto/quorate/v2/places.proto",
    "proto/quorate/v2/participants.proto",
    "proto/quorate/v2/collections.proto",
    "proto/quorate/v2/volumes.proto",
    "proto/quorate/v2/executors.proto",
    "proto/quorate/v2/application.proto",
    "proto/quorate/v2/enrollment.proto",
    "proto/quorate/v2/overview.proto",
    "proto/quorate/v2/calls.proto",
    "proto/quorate/v2/histories.proto",
    "proto/quorate/v2/peer.proto",
    "proto/quorate/v2/copies.proto",
];

/// The package whose types may get further fields and variants, because no program can name all of them.
const GROWING: &str = ".quorate.v2";

/// Large and often absent: inline they would make every request and reply larger.
const BOXED: [&str; 12] = [
    ".quorate.v1.SourceConfig.upstream.mysql_tls",
    ".quorate.v1.JobSpecification.options",
    ".quorate.v1.Job.progress",
    ".quorate.v1.PlanJobReply.current",
    ".quorate.v1.PlanJobReply.wanted",
    ".quorate.v1.WorkerAssignment.source",
    ".quorate.v1.WorkerAssignment.bound",
    ".quorate.v2.ReplyTail.catalog",
    ".quorate.v2.ReplyTail.application",
    ".quorate.v2.HeartbeatRequest.report",
    ".quorate.v2.JobDefinition.readiness",
    ".quorate.v2.Envelope.body.history",
];

/// Released types that are `Eq` and `Hash`. prost does not derive those for a message with a list of messages.
const HASHED: [&str; 4] = [
    ".quorate.v2.CollectionLoad",
    ".quorate.v2.JoinRequest",
    ".quorate.v2.LoadRequest",
    ".quorate.v2.QueryNodeStatus",
];

fn main() -> Result<(), Box<dyn Error>> {
    // Not the folder: it is newer in the copy for planted bugs, and all that is built would be built again.
    for file in FILES {
        println!("cargo:rerun-if-changed={file}");
    }

    let has_clients = env::var_os("CARGO_FEATURE_GRPC_CLIENT").is_some();
    let has_servers = env::var_os("CARGO_FEATURE_GRPC").is_some();
    generate(has_clients, has_servers)
}

/// Writes the code into `OUT_DIR`. `tests/public-items` calls this too, to read the types that programs get.
pub(crate) fn generate(has_clients: bool, has_servers: bool) -> Result<(), Box<dyn Error>> {
    let out = PathBuf::from(env::var_os("OUT_DIR").ok_or("OUT_DIR is not set")?);
    let mut descriptors = protox::compile(FILES, ["proto"])?;
    fs::write(out.join("quorate.bin"), protox::prost::Message::encode_to_vec(&descriptors))?;
    let pool = DescriptorPool::from_file_descriptor_set(descriptors.clone())?;
    requests::rename(&mut descriptors);

    let mut config = prost_build::Config::new();
    config.bytes(["."]).type_attribute(GROWING, "#[non_exhaustive]");
    for field in BOXED {
        config.boxed(field);
    }
    for message in HASHED {
        config.message_attribute(message, "#[derive(Eq, Hash)]");
    }
    if has_clients {
        let services = tonic_prost_build::configure()
            .build_server(has_servers)
            .codec_path("crate::rpc::streams::WireCodec")
            .service_generator();
        config.service_generator(Box::new(OverBytes(services)));
    }
    config.compile_fds(descriptors.clone())?;

    for file in &descriptors.file {
        let mut code = fs::File::options().append(true).open(out.join(format!("{}.rs", file.package())))?;
        for message in &file.message_type {
            writeln!(code, "crate::wire::implement_wire!({});", message.name().to_upper_camel_case())?;
        }
    }

    let mut code = fs::File::options().append(true).open(out.join("quorate.v2.rs"))?;
    Ok(writeln!(code, "{}", requests::generate(&pool))?)
}
