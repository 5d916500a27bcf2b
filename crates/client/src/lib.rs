//! A well-behaved client of the two public protocols (protocol section 11). Most programs need a [`Client`], which
//! subscribes and publishes by name:
//!
//! ```no_run
//! # async fn example() -> Result<(), fanfare_client::Error> {
//! let client = fanfare_client::Client::new("http://127.0.0.1:8080")?;
//! let mut news = client.subscribe("news").await?;
//! client.publish("news", "hello").await?;
//! println!("{}", news.next().await?);
//! # Ok(())
//! # }
//! ```
//!
//! It shows an API key ([`Client::token`]), or tokens that it fetches whenever it needs a new one
//! ([`Client::token_from`]), so that a service can run for weeks. [`Client::join`], [`Client::members`] and
//! [`Client::who`] are for who is here.
//!
//! It is made of a publisher that keeps order and never places twice, and a subscriber that resumes over nodes and
//! transports; beside them there is an administrator. The decisions are values: `course`, `progress`, `outbox`; the
//! rest carries them. The parts have more to choose from, such as many topics on one connection:
//!
//! ```no_run
//! use fanfare_client::{
//!     Draft, Endpoints, Event, Machine, PublishOptions, Publisher, Since, SubscribeOptions, Subscriber,
//! };
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let nodes = Endpoints::read(&["http://127.0.0.1:8080"], &["http://127.0.0.1:9090"])?;
//!
//! let publisher = Publisher::start(Machine::real(), nodes.clone(), PublishOptions::default());
//! let draft = Draft::new("orders".parse()?, "application/json".parse()?, r#"{"id": 1}"#);
//! println!("placed at {:?}", publisher.publish(draft).await?.position);
//!
//! // What an earlier run kept, if there was one: it wins over `from`.
//! let kept = match std::fs::read_to_string("orders.seen") {
//!     Err(why) if why.kind() == std::io::ErrorKind::NotFound => String::new(),
//!     kept => kept?,
//! };
//! let options = SubscribeOptions {
//!     from: Since::Earliest,
//!     progress: kept.parse()?,
//!     ..SubscribeOptions::new(vec!["orders".parse()?])
//! };
//! let mut subscriber = Subscriber::new(Machine::real(), nodes, options);
//! loop {
//!     match subscriber.next().await? {
//!         Event::Message(received) => println!("{:?}", received.message.content.payload),
//!         Event::Gap(gap) => println!("{:?} messages are gone: {}", gap.missed, gap.reason),
//!         Event::Attached(_) | Event::TopicEnded(_) | Event::Resuming { .. } => {}
//!     }
//!     subscriber.processed();
//!     // Whole or not at all, wherever the program is killed.
//!     std::fs::write("orders.new", subscriber.progress().to_string())?;
//!     std::fs::rename("orders.new", "orders.seen")?;
//! }
//! # }
//! ```
//!
//! Structs that are `#[non_exhaustive]`, such as `Survey`, get new members with new releases. The others keep
//! those they have.

mod admin;
mod asking;
mod chain;
mod client;
mod closing;
mod course;
mod credential;
mod endpoint;
mod error;
mod everywhere;
mod http;
mod item;
mod ladder;
mod lanes;
mod line;
mod machine;
mod ops;
mod outbox;
mod page;
mod panics;
mod payload;
mod pending;
mod presence;
pub mod probe;
mod progress;
mod publisher;
mod segment;
mod sending;
mod socket;
mod stamp;
mod subscriber;
mod subscription;
mod survey;
mod tally;
mod token_request;
mod tokens;
mod told;
mod transport;
mod trouble;
mod way;

#[cfg(test)]
mod testing;
#[cfg(test)]
mod vectors_tests;

/// Its examples are tested.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

pub use admin::Admin;
pub use client::{Client, IntoPublish, Publish, PublishManyError, Subscribe, Write, Writer};
pub use course::{Course, Next, back_off};
pub use endpoint::{Address, BadEndpoint, Endpoints};
pub use error::Error;
pub use everywhere::{Everywhere, Said};
pub use fanfare_core::code::{Advice, Code, Outcome};
pub use fanfare_core::gap::{BadSince, Since, TrimmedBy};
pub use fanfare_core::id::{Generation, NodeId, ReplicaId, ShardId, Term};
pub use fanfare_core::message::{
    Ack, BadField, Content, ContentType, Draft, EventName, Key, Message, Meta, Tags,
};
pub use fanfare_core::name::{BadTopicName, TopicName, TopicPattern};
pub use fanfare_core::network::{BadNetwork, Network};
pub use fanfare_core::pace::Pace;
pub use fanfare_core::position::{BadPosition, Epoch, Offset, Position};
pub use fanfare_core::presence::MemberData;
pub use fanfare_core::repair::{Copy, Verdict};
pub use fanfare_core::rule::{Class, Html, PatternRules, RuleLayer, Rules, Slow};
pub use fanfare_core::shard::{RuleChange, Toll};
pub use fanfare_core::view::{Addresses, NodeState, StoreState};
pub use fanfare_host::{BadCertificate, Clock, Connector, Rng};
pub use fanfare_protocol::json::ack::Acked;
pub use fanfare_protocol::json::is_json;
pub use fanfare_protocol::json::problem::Problem;
pub use fanfare_protocol::json::{Reason, Received, ReceivedGap, ReceivedMessage};
pub use fanfare_protocol::secret::Secret;
pub use fanfare_protocol::spelling::{AnswerKind, Named, Spelled};
pub use fanfare_rpc::client::Overviews;
pub use fanfare_rpc::keys::{KeyRow, MadeKey, NewKey};
/// The first name of [`RepairRequest`].
pub use fanfare_rpc::public::RepairRequest as RepairWish;
pub use fanfare_rpc::public::{Changed, ClusterChange, Repair, RepairRequest, Sample, Upgraded};
pub use fanfare_rpc::received::{
    Metadata, NodeOverview, Overview, ReplicaOverview, ShardOverview, Survey,
};
pub use fanfare_rpc::roster::{
    ClientOrder, ClientRow, ClientsPage, DisconnectWish, NodeCounts, SESSIONS_PAGE, SessionInfo,
    SessionRow, SessionTopic, SessionsAsked, SessionsPage, SessionsWish, Target, Whom,
};
pub use fanfare_rpc::topics::{TopicInfo, TopicRow};
pub use item::{Delivery, Item, distance};
pub use line::Via;
pub use machine::{FixedToken, Machine, Tokens};
pub use ops::{Begun, Made, OpsAnswer, ask_ops, begin_cluster, init_cluster};
pub use outbox::{Patience, PublishError};
pub use page::{Page, ReadPage};
pub use payload::Payload;
pub use pending::Pending;
pub use presence::{Change, Join, Member, MemberPage, Members, Visit, Who, member_data};
pub use progress::{BadProgress, Mark, Progress};
pub use publisher::{PublishOptions, Publisher};
pub use segment::segment;
pub use subscriber::{Event, Stopped, SubscribeOptions, Subscriber};
pub use subscription::Subscription;
pub use token_request::{TokenReason, TokenRequest};
pub use told::{AdminError, Ending, Status, Told};
pub use transport::{Attached, BadTransport, TopicEnd, Transport};
