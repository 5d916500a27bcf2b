//! Nodes and a leader as values.
