//! Tests of objects in a local directory, in a remote store, and over S3.

#![allow(clippy::unwrap_used)] // tests

mod local;
mod remote;
mod s3;
mod transfer;
