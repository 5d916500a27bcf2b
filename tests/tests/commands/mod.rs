//! The commands as people and scripts use them: on a terminal, through a pipe, interrupted, killed;
//! and `fanfare bench` as a library, what it measures and that it finds nothing where nothing is.

mod addresses;
mod bench;
mod looks;
mod members;
mod operator;
mod pty;
mod running;
mod running_nodes;
mod runs;
mod saved;
mod starting;
mod sub;
mod visits;
