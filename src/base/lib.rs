//! The foundations of the server: settings, telemetry, TLS, node identity and the clock.

pub mod clock;
pub mod config;
pub mod fault;
pub mod identity;
#[doc(hidden)]
pub mod members;
#[doc(hidden)]
pub mod private;
pub mod telemetry;
pub mod tls;
#[doc(hidden)]
pub mod units;

#[doc(hidden)]
pub use throttle::BACKGROUND_IO;
