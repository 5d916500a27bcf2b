//! Push notifications (docs/push.md): the devices that receive them, and what they show.

pub mod device;
pub mod notification;
