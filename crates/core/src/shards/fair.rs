//! Shares a pool among the topics that use it, so that the prefix that fills it pays (I1, I2).
//!
//! A grant lets its holder invent names only below its first wildcard, so pools are shared along the
//! tree of names ([`Tenants::path`]). A pool that trims follows a [`Plan`], and one that refuses
//! has a [`Reserve`]. Each reports its [`Usage`] to the operator.

mod ages;
mod heavy;
mod limit;
mod node_pool;
mod overuse;
mod plan;
mod planner;
mod reserve;
mod tenants;
#[cfg(test)]
mod testing;
mod traffic;
mod usage;

pub use limit::PrefixLimit;
pub use node_pool::{Holding, NodePool};
pub use overuse::Overuse;
pub use plan::{Cut, Plan, Reach};
pub use planner::{Piece, Planner};
pub use reserve::{Crowded, Reserve};
pub use tenants::Tenants;
pub use traffic::Traffic;
pub use usage::{Fill, Pool, Usage};
