//! Presence with real nodes and independent protocol clients: on each transport (`transports`),
//! when connections close or go silent (`ends`), when nodes die and restart (`faults`), and with
//! many members.

mod ends;
mod faults;
mod people;
mod transports;

use std::time::Duration;

/// The allowance on contract times for a busy machine. Exact times are tested with a mock clock.
const BUSY: Duration = Duration::from_secs(15);
