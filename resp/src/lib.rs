//! RESP, the protocol Redis clients speak: requests in, replies out.
//!
//! The crate knows bytes and nothing else: no sockets but those of [`client`], no keyspace, no
//! clock. What a command answers is a [`Reply`], or given to a [`ReplyWriter`] if it may be too long to
//! be held; how RESP2, RESP3 or another node hears it is decided there and in [`encode`] alone, so no
//! command ever asks which protocol its client speaks.
//!
//! Invariants
//! * Arguments and bulk replies are slices of the buffer they arrived in: decoding copies nothing
//!   and allocates once per request, whatever the number of arguments.
//! * A decoder resumes where it stopped. However the bytes are cut, each one is looked at once,
//!   and the result is the same.
//! * Nothing is reserved because a peer announced it: buffers grow with the bytes received.
//! * `Protocol::Node` loses nothing: decoding what was encoded gives an equal reply.

pub mod client;
mod decode;
mod encode;
mod error;
mod glob;
mod inline;
pub mod number;
mod reply;
mod reply_decode;
mod request;
mod writer;

pub use decode::{Decoder, ProtocolError};
pub use encode::{encode, encode_request};
pub use error::ReplyError;
pub use glob::glob;
pub use inline::split_arguments;
pub use reply::{Protocol, Reply};
pub use reply_decode::{ReplyDecoder, decode_replies};
pub use request::{Limits, Request};
pub use writer::{PIECE_BYTES, ReplyWriter};

/// The version of Redis whose behaviour is offered; clients choose features by it. Scripts see the version of
/// their feature level instead.
pub const REDIS_VERSION: &str = "7.4.0";
