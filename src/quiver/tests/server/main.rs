//! Tests of the server's binary as a child process. They are modules of one test binary, because each further binary is compiled
//! and linked separately.

mod connect;
mod crash;
mod protocol;
mod s3;
mod serial;
mod sessions;
mod sql;
mod start;
mod support;
mod tidy;
mod tls;
mod wordnet;
