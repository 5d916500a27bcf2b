//! Clients that implement the wire protocol without the product's encoders, as third-party clients
//! would.

pub mod credential;
pub mod grpc;
pub mod http;
pub mod machine;
pub mod plain;
pub mod presence;
pub mod refused;
pub mod seen;
pub mod session;
pub mod sse;
pub mod ws;
