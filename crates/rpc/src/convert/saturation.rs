//! Conversions for the call with which an edge asks a node how long work waits for its resources.

use fanfare_core::admission::Saturation;

use super::wire::{Micros, wire};
use crate::pb::peer as pb;

wire! {
    Saturation as { cpu: cpu_us, disk_writes: disk_writes_us, disk_reads: disk_reads_us }
        = pb::SaturationResponse { cpu_us in Micros, disk_writes_us in Micros, disk_reads_us in Micros }
}
