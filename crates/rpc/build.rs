//! Compiles the protobuf files with protox, so that building does not require protoc.
//!
//! `bytes` fields are generated as `Bytes`, so a payload is a slice of the frame that it arrived
//! in.

use std::path::{Path, PathBuf};

use prost::Message as _;

type Fallible = Result<(), Box<dyn std::error::Error>>;

const ROOT: &str = "../../proto";
const PUBLIC: [&str; 10] = [
    "fanfare/v1/message.proto",
    "fanfare/v1/publisher.proto",
    "fanfare/v1/subscriber.proto",
    "fanfare/v1/history.proto",
    "fanfare/v1/presence.proto",
    "fanfare/v1/topic_admin.proto",
    "fanfare/v1/cluster_admin.proto",
    "fanfare/v1/hook_admin.proto",
    "fanfare/v1/quota_admin.proto",
    "fanfare/v1/snapshot_admin.proto",
];

fn main() -> Fallible {
    println!("cargo:rerun-if-changed={ROOT}");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").ok_or("no OUT_DIR")?);
    public(&out)?;
    subscriber(&out.join("subscriber"))?;
    internal(&out.join("peer"))
}

/// Generates the public services, and their descriptors for reflection.
#[expect(
    clippy::disallowed_methods,
    reason = "a build script writes its output"
)]
fn public(out: &Path) -> Fallible {
    let files = protox::compile(PUBLIC, [ROOT])?;
    std::fs::write(out.join("public.bin"), files.encode_to_vec())?;
    tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        .extern_path(".google.rpc.Status", "::tonic_types::Status")
        .compile_fds(files)?;
    Ok(())
}

/// Generates a second `Subscriber` server, which sends responses that are already encoded.
#[expect(
    clippy::disallowed_methods,
    reason = "a build script writes its output"
)]
fn subscriber(out: &Path) -> Fallible {
    std::fs::create_dir_all(out)?;
    let files = protox::compile(["fanfare/v1/subscriber.proto"], [ROOT])?;
    tonic_prost_build::configure()
        .build_client(false)
        .extern_path(".fanfare.v1", "crate::pb::v1")
        .extern_path(
            ".fanfare.v1.SubscribeResponse",
            "crate::codec::EncodedResponse",
        )
        .codec_path("crate::codec::EncodedCodec")
        .out_dir(out)
        .compile_fds(files)?;
    Ok(())
}

/// Generates the stored formats and the protocol between nodes.
#[expect(
    clippy::disallowed_methods,
    reason = "a build script writes its output"
)]
fn internal(peer_out: &Path) -> Fallible {
    let stored = protox::compile(
        [
            "fanfare/stored/v1/shard.proto",
            "fanfare/stored/v1/view.proto",
        ],
        [ROOT],
    )?;
    tonic_prost_build::configure()
        .bytes(".")
        .compile_fds(stored)?;
    // These import public files, whose output must not be overwritten.
    std::fs::create_dir_all(peer_out)?;
    let peer = protox::compile(
        [
            "fanfare/peer/v1/peer.proto",
            "fanfare/peer/v1/raft.proto",
            "fanfare/peer/v1/members.proto",
            "fanfare/peer/v1/edges.proto",
            "fanfare/peer/v1/inspect.proto",
        ],
        [ROOT],
    )?;
    tonic_prost_build::configure()
        .bytes(".")
        .btree_map(".")
        .extern_path(".fanfare.stored.v1", "crate::pb::stored")
        .extern_path(".fanfare.v1", "crate::pb::v1")
        .out_dir(peer_out)
        .compile_fds(peer)?;
    Ok(())
}
