//! All node and cluster tests in one binary. They mostly wait, so running them concurrently takes
//! little longer than the slowest one. They start in the order of their names, so a test that waits for
//! a minute should not be among the last.

mod admin_api;
mod cluster;
mod commands;
mod e2e;
mod edge_nodes;
mod presence;
mod security;
mod support;

/// The nodes in this process use the allocator of the real binary, which is also faster.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
