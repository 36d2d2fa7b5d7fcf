//! How a request is turned down: with a reason, and with what to do instead.

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use raft::MembershipError;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// An error response.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, thiserror::Error)]
pub struct Refusal {
    /// Machine-readable error code.
    pub code: Code,
    /// Human-readable cause.
    pub message: String,
    /// Suggested fix.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

/// A row is what a code means, its name, its status, and what to do about it.
macro_rules! codes {
    ($(#[doc = $meaning:literal] $name:ident, $status:ident, $advice:literal;)*) => {
        /// Error codes of the HTTP API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
        #[serde(rename_all = "snake_case")]
        pub enum Code {
            $(#[doc = $meaning] $name,)*
        }

        impl Code {
            /// Every one.
            pub const ALL: &[Code] = &[$(Code::$name),*];

            /// The status that goes with it.
            pub fn status(self) -> StatusCode {
                match self {
                    $(Code::$name => StatusCode::$status,)*
                }
            }

            /// For the book: what it means, and what to do.
            pub fn explained(self) -> (&'static str, &'static str) {
                match self {
                    $(Code::$name => ($meaning, $advice),)*
                }
            }
        }
    };
}

codes! {
    /// The request is malformed. If its body is too large, the status is 413.
    BadRequest, BAD_REQUEST, "Nothing was done. `/api/openapi.json` describes every request.";
    /// The token or password is missing or wrong.
    Unauthorized, UNAUTHORIZED, "Nothing was done. Send `admin.token`, or a user and password.";
    /// The user lacks permission, or a cross-origin request tried to make a change.
    Forbidden, FORBIDDEN, "Nothing was done. Authenticate as a user with [the required permission](security.md#access-control).";
    /// There is no such member or path.
    NotFound, NOT_FOUND, "Nothing was done. `talus cluster status` lists the members.";
    /// The change failed a safety check, for example because it would break the quorum.
    WouldBreak, CONFLICT, "Nothing was done. Fix the cause given in the message, then retry.";
    /// Another change is in progress, or a member's state does not allow this one.
    Conflict, CONFLICT, "Wait, or fix the cause given in the message; then retry.";
    /// The request needs the leader and could not be forwarded.
    NotLeader, MISDIRECTED_REQUEST, "Retry. If the change has already started, the retry completes it.";
    /// There is no leader, or the leader is unreachable.
    NoLeader, SERVICE_UNAVAILABLE, "The change may have reached the leader. Check the cluster's state, then retry.";
    /// This node has been removed from the cluster.
    Removed, GONE, "Nothing was done. Send the request to another node.";
    /// The change feed does not retain the requested changes.
    NotKept, GONE, "See `-NOTKEPT`.";
    /// The request timed out and may still take effect.
    Timeout, GATEWAY_TIMEOUT, "Check the cluster's state, then retry.";
    /// The node failed to complete the request.
    Fault, INTERNAL_SERVER_ERROR, "The request may be partly applied. See the message and the node's log for the cause.";
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Refusal {
    /// A refusal without advice.
    pub fn new(code: Code, message: impl Into<String>) -> Refusal {
        Refusal { code, message: message.into(), help: None }
    }

    /// Adds what to do instead.
    #[must_use]
    pub fn help(mut self, help: impl Into<String>) -> Refusal {
        self.help = Some(help.into());
        self
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        (self.code.status(), Json(self)).into_response()
    }
}

macro_rules! from_rejections {
    ($($rejection:ty),*) => {$(
        impl From<$rejection> for Refusal {
            fn from(rejection: $rejection) -> Refusal {
                Refusal::new(Code::BadRequest, rejection.body_text())
                    .help("GET /api/openapi.json describes every request")
            }
        }
    )*};
}

from_rejections!(JsonRejection, PathRejection, QueryRejection);

impl From<MembershipError> for Refusal {
    fn from(error: MembershipError) -> Refusal {
        use MembershipError as E;
        let code = match &error {
            E::NotLeader { .. } => Code::NotLeader,
            E::UnknownMember(_) => Code::NotFound,
            E::AlreadyMember(_) | E::AddressTaken { .. } | E::AlreadyVoter(_) | E::NotVoter(_) => {
                Code::Conflict
            }
            E::AddressAnswers { .. } | E::AwaitsSnapshot(_) | E::Refused(_) => Code::Conflict,
            E::InProgress | E::Behind { .. } => Code::Conflict,
            E::Replica(_) | E::TooManyVoters | E::LastVoter(_) | E::NoQuorum { .. } => {
                Code::WouldBreak
            }
            E::Silent(_) | E::TransferFailed { .. } => Code::WouldBreak,
            E::Unknown => Code::Timeout,
            E::Stopped | E::Unavailable => Code::NoLeader,
        };
        Refusal::new(code, error.to_string())
    }
}
