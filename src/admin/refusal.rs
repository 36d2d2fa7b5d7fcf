//! How a request is turned down: with a reason, and with what to do instead.

use axum::Json;
use axum::extract::rejection::{JsonRejection, PathRejection, QueryRejection};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use raft::MembershipError;
use serde::{Deserialize, Serialize};
use std::fmt;
use utoipa::ToSchema;

/// Why a request was not carried out.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, thiserror::Error)]
pub struct Refusal {
    /// For programs.
    pub code: Code,
    /// For people: what is wrong, or what the request would have broken.
    pub message: String,
    /// For people: what to do instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub help: Option<String>,
}

/// A row is what a code means, its name, its status, and what to do about it.
macro_rules! codes {
    ($(#[doc = $meaning:literal] $name:ident, $status:ident, $advice:literal;)*) => {
        /// The kinds of refusals.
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
    /// The request cannot be understood.
    BadRequest, BAD_REQUEST, "Nothing was done. `/api/openapi.json` describes every request.";
    /// The token, or the password of a user, is missing or wrong.
    Unauthorized, UNAUTHORIZED, "Nothing was done. Send `admin.token`, or a user and password.";
    /// This user, or a web page of another origin, may not do this.
    Forbidden, FORBIDDEN, "Nothing was done. Ask as a user who has [the right](security.md#who-is-let-in).";
    /// There is no such member or path.
    NotFound, NOT_FOUND, "Nothing was done. `talus cluster status` lists the members.";
    /// It would break something that works.
    WouldBreak, CONFLICT, "Nothing was done. Mend what the message names, and ask again.";
    /// Another change is in progress, or a member is not fit for this one.
    Conflict, CONFLICT, "Wait, or mend what the message names; then ask again.";
    /// It must be asked of the leader, and could not be passed on.
    NotLeader, MISDIRECTED_REQUEST, "Ask again. A change may have begun, and is then finished.";
    /// There is no leader, or it does not answer.
    NoLeader, SERVICE_UNAVAILABLE, "A change may have reached it before. Look at the state, and ask again.";
    /// The node that is asked is no member any more.
    Removed, GONE, "Nothing was done. Ask another node.";
    /// The changes that are asked for are not kept.
    NotKept, GONE, "Do as for `-NOTKEPT`.";
    /// It took too long; it may still happen.
    Timeout, GATEWAY_TIMEOUT, "Look at the state, and ask again.";
    /// The node cannot do it.
    Fault, INTERNAL_SERVER_ERROR, "A part may have been done. The message and the node's log say why.";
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
