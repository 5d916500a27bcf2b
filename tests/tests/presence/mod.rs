//! Who is here, with real nodes and clients that are written against the wire: on each transport (`transports`), while
//! connections end or fall silent (`ends`), while nodes die and restart (`faults`), and in a crowd.

mod ends;
mod faults;
mod people;
mod transports;

use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);
/// What a busy machine may add to a time of the contract. The exact times are tested where the test moves the clock.
const BUSY: Duration = Duration::from_secs(15);
