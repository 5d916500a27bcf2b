//! All node and cluster tests in one binary. They mostly wait, so running them concurrently takes
//! little longer than the slowest one.

mod admin_api;
mod cluster;
mod commands;
mod e2e;
mod edge_nodes;
mod presence;
mod security;
mod support;
