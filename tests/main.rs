//! The integration tests, linked as one binary. README.md in this directory says where a test goes.
#![allow(clippy::unwrap_used, reason = "a failed unwrap is a failed test")]

// Shared fixtures.
mod load;
mod processes;
mod requests;
mod runner;

mod clients;
mod cluster;
mod configuration;
mod differential;
mod golden;
mod limits;
mod memory;
mod power;
mod readme;
mod released;
mod startup;
mod tidy;
