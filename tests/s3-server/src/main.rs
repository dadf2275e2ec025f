//! `s3-server FOLDER`: serves the folder's sub-folders as buckets over the S3 protocol, on a free port of 127.0.0.1 that it
//! prints. Keys are `test` and `testtest`.
//!
//! It gets into trouble when a line on its standard input says so: `refuse MILLISECONDS` answers all writes with 503 SlowDown for so long, as S3 does
//! until it has servers for more; `lose COUNT` carries out so many writes and closes the connection in place of an answer.

use hyper::body::Incoming;
use hyper::header::IF_NONE_MATCH;
use hyper::service::service_fn;
use hyper::{Method, Request, StatusCode};
use hyper_util::rt::{TokioExecutor, TokioIo};
use quiver_workspace_hack as _;
use s3s::auth::SimpleAuth;
use s3s::service::{S3Service, S3ServiceBuilder};
use s3s::{Body, HttpResponse};
use s3s_fs::FileSystem;
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::net::TcpListener;

/// What happens to writes.
#[derive(Default)]
struct Trouble {
    refused_until: Option<Instant>,
    answers_to_lose: usize,
}

struct Server {
    s3: S3Service,
    trouble: Mutex<Trouble>,
    /// S3 decides at once who of several is the first to make an object; the file system's server looks first and writes then.
    making: tokio::sync::Mutex<()>,
}

impl Server {
    fn trouble(&self) -> MutexGuard<'_, Trouble> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn obey(&self, line: &str) {
        let Some((command, number)) = line.trim().split_once(' ') else { return };
        let Ok(number) = number.parse::<usize>() else { return };
        match command {
            "refuse" => {
                self.trouble().refused_until = Some(Instant::now() + Duration::from_millis(number as u64));
            }
            "lose" => self.trouble().answers_to_lose = number,
            _ => eprintln!("s3-server: what is \"{command}\"?"),
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<HttpResponse, String> {
        let is_write = !matches!(*request.method(), Method::GET | Method::HEAD);
        if is_write && self.trouble().refused_until.is_some_and(|until| until > Instant::now()) {
            let body =
                "<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>";
            let mut refusal = HttpResponse::new(Body::from(body.to_owned()));
            *refusal.status_mut() = StatusCode::SERVICE_UNAVAILABLE;
            return Ok(refusal);
        }
        let _alone = match request.headers().contains_key(IF_NONE_MATCH) {
            true => Some(self.making.lock().await),
            false => None,
        };
        let answer = self.s3.call(request.map(Body::from)).await.map_err(|error| format!("{error:?}"))?;
        let mut trouble = self.trouble();
        if is_write && trouble.answers_to_lose > 0 {
            trouble.answers_to_lose -= 1;
            return Err("an answer was lost".to_owned());
        }
        Ok(answer)
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let folder = std::env::args().nth(1).ok_or("usage: s3-server FOLDER")?;
    let files = FileSystem::new(folder).map_err(|error| format!("{error:?}"))?;
    let mut builder = S3ServiceBuilder::new(files);
    builder.set_auth(SimpleAuth::from_single("test", "testtest"));
    let server = Arc::new(Server {
        s3: builder.build(),
        trouble: Mutex::default(),
        making: tokio::sync::Mutex::default(),
    });
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    println!("{}", listener.local_addr()?);
    let told = server.clone();
    std::thread::spawn(move || {
        std::io::stdin().lines().map_while(Result::ok).for_each(|line| told.obey(&line))
    });
    loop {
        let (stream, _) = listener.accept().await?;
        let server = server.clone();
        tokio::spawn(async move {
            let service = service_fn(move |request| {
                let server = server.clone();
                async move { server.answer(request).await }
            });
            let http = hyper_util::server::conn::auto::Builder::new(TokioExecutor::new());
            if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
                eprintln!("s3-server: {error}");
            }
        });
    }
}
