//! Tests of the gateway over each transport, against a fake cluster.

#![expect(clippy::wildcard_enum_match_arm, reason = "tests fail by panicking")]

mod api_keys;
mod burst;
mod client;
mod closing;
mod crowd;
mod deleted;
mod dialect;
mod ends;
mod first;
mod grpc;
mod guards;
mod history;
mod keep_alive;
mod many;
mod names;
mod older_libraries;
mod opening;
mod outage;
mod outside;
mod patterns;
mod payloads;
mod places;
mod poll;
mod publish;
mod pulse;
mod refresh;
mod relay;
mod repeated;
mod routing;
mod short;
mod signed_in;
mod sse;
mod starts;
mod state;
mod tail;
mod together;
mod unreadable;
mod waiting;
mod ws;

use std::time::Duration;

use fanfare_core::position::Position;
use fanfare_core::rule::Slow;
use fanfare_core::testing::{retain, topic};
use fanfare_edge::testing::NODES;
use fanfare_protocol::json::server_frame::ServerFrame;
use http::Request;

use self::client::*;
use crate::testing::{Config, Fixture, HttpResponse, NEWS, assert_contains, batch, post};
