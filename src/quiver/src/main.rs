//! The `quiver` binary: parses the arguments, runs a command, and turns an error into a message and an exit code.

mod allocator;
mod backup;
mod cli;
mod client;
#[cfg(target_os = "linux")]
mod code_pages;
mod config;
mod console;
mod demo;
mod export;
mod http;
mod http_listener;
mod load;
mod log_format;
mod nodes;
mod reload;
mod server;
mod signals;
mod stateless;

use clap::Parser;
use quiver_base::redact_store_urls;
use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = cli::Cli::parse();
    match cli::run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let place = error.whereabouts().map(|place| format!("{place}: ")).unwrap_or_default();
            eprintln!("quiver: {}", redact_store_urls(&format!("{place}{error}")));
            if let Some(detail) = error.detail() {
                eprintln!("detail: {}", redact_store_urls(detail));
            }
            if let Some(hint) = error.hint() {
                eprintln!("hint: {}", redact_store_urls(hint));
            }
            ExitCode::FAILURE
        }
    }
}
