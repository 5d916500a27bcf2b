//! Compiles, without protoc, the public protos for the tests' gRPC client and the Raft messages
//! that the peer proxy must decode.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = "../../proto";
    let files: Vec<_> = std::fs::read_dir("../../proto/fanfare/v1")?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<Vec<_>, std::io::Error>>()?;
    println!("cargo:rerun-if-changed=../../proto/fanfare/v1");
    let fds = protox::compile(&files, [root])?;
    // List every method, so that a test that calls them all cannot miss a new one.
    let mut methods = Vec::new();
    for file in &fds.file {
        for service in &file.service {
            for method in &service.method {
                let package = file.package();
                methods.push(format!("/{package}.{}/{}", service.name(), method.name()));
            }
        }
    }
    let out = std::path::Path::new(&std::env::var("OUT_DIR")?).join("methods.rs");
    std::fs::write(out, format!("&{methods:?}"))?;
    tonic_prost_build::configure()
        .build_server(false)
        .bytes(".")
        .extern_path(".google.rpc.Status", "::tonic_types::Status")
        .compile_fds(fds)?;
    let raft = "../../proto/fanfare/peer/v1/raft.proto";
    println!("cargo:rerun-if-changed={raft}");
    tonic_prost_build::configure()
        .build_server(false)
        .build_client(false)
        .bytes(".")
        .compile_fds(protox::compile([raft], [root])?)?;
    Ok(())
}
