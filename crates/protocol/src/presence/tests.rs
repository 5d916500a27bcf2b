//! Presence as text.
