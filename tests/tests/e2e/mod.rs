//! End-to-end tests over real sockets, with one or three in-process nodes. They cover every
//! transport and every kind of resume, using independent protocol clients.

mod bodies;
mod client;
mod deleting;
mod durable;
mod ends;
mod ephemeral;
mod forgotten;
mod history;
mod html;
mod large;
mod live;
mod operators;
mod patterns;
mod poll;
mod publish;
mod refusals;
mod resume;
mod slow;
mod sse;
mod state;
mod trace;
mod trimming;
mod websocket;
