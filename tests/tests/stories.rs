//! The stories of whole nodes and clusters, in one program: they mostly wait, so many of them share the time that
//! the longest takes.

mod cluster;
mod commands;
mod e2e;
mod operations;
mod presence;
mod proxy;
mod security;
