//! Shares a pool among the topics that use it, so that the prefix that fills the pool loses
//! messages or is refused, and its neighbours are not (I1 and I2 in docs/contract.md).
//!
//! A grant with a wildcard lets a client invent any number of topics, so fairness by topic protects
//! nobody. But all those names share the prefix before the grant's first wildcard, so pools are shared
//! along the tree of names. A *flood* is the topics below one prefix that fill a pool, and its
//! *neighbours* are the pool's other topics.
//!
//! # Terms
//!
//! - A [`Pool`] is a limited resource of a shard or a node. Its *holders* are the names that use
//!   it.
//! - A *branch* is a prefix or a topic. The *path* of `t.a.chat` is `t.`, `t.a.`, `t.a.chat`. A
//!   tenant that a quota declares is a child of the root, however long its prefix is ([`Tenants`]).
//! - The *share* is the pool's limit. A branch is *large* above 1/256 of the share, or above 1/16
//!   if it is a prefix with only one topic. A branch is *heavy* above a quarter of the share.
//! - A [`Piece`] is what can be trimmed, usually one message. Its *age* is its place in the order
//!   of arrival, so a lower age is older. Its *mark* tells the caller where it is in its topic.
//! - A *span* sums up pieces of neighbouring ages. A *step* is a span that a [`Plan`] trims as a
//!   whole.
//! - A [`Cut`] joins the chosen steps of one branch, and its [`Reach`] says which pieces go.
//!
//! # Pools that trim
//!
//! Start at the root, and descend to the large child that holds the most. Where no large child has
//! anything to give, take the branch's oldest piece. Repeat until enough is free. Therefore:
//!
//! - A branch loses nothing while a larger sibling is large and has something to give.
//! - Every topic loses its oldest messages first, and small siblings lose theirs in order of
//!   arrival.
//! - Protected bytes count towards a branch's size, but are never taken.
//!
//! For example, a share of 16 MB holds 18 MB, and the [`budget`](crate::budget) frees 4 MB. From
//! oldest to newest, `news` has 4 MB, `t.quiet.chat` has 2 MB, and 1,200 topics `t.noisy.N` have
//! one message of 10 kB each. `t.` is larger than `news`, and `t.noisy.` is larger than `t.quiet.`.
//! No topic of the flood is large, so the flood's 400 oldest messages go, and nothing else.
//!
//! If `news` and the flood have 8 MB each, `t.` starts at 10 MB. The flood loses 2 MB, and then
//! `t.` and `news` alternate down to 7 MB each. The flood has lost 3 MB, `news` its oldest 1 MB,
//! and `t.quiet.chat` nothing. I1 does not cover this case, because the neighbours fill over 40 %.
//!
//! # Pools that refuse
//!
//! Nobody is refused below the limit. Above it lies a [`Reserve`] of four eighths of the limit, and
//! a name gets one eighth less for each heavy branch on its path. With a limit of 800 topics, a
//! flood of `t.noisy.N` makes `t.` and `t.noisy.` heavy. The flood is refused once the pool has
//! 1,000 topics, `t.quiet.chat` at 1,100, and `news` at 1,200. A refusal loses no stored data, so
//! samples are good enough to find the heavy branches.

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
