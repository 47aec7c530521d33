//! Writes to a server, with the arguments `KIND ADDRESS IN_FLIGHT SECONDS`. It prints as the client of
//! an echo server does.
//!
//! | kind | request |
//! |---|---|
//! | `valkey` | `INCR`, with a connection for each request in flight |
//! | `agent` | a confirmed `PUT` of a map entry, in the same way |
//! | `etcd` | `Put`, over one gRPC connection |

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Result, bail, ensure};
use bytes::Bytes;
use headcount_calls_benchmark::Load;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::Mutex;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Request, client};
use tonic_prost::ProstCodec;

const KEYS: usize = 3_000;

/// The fields of etcd's `PutRequest` that a plain write has.
#[derive(prost::Message)]
struct Put {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

fn next_key() -> String {
    static COUNT: AtomicUsize = AtomicUsize::new(0);
    format!("key-{:07}", COUNT.fetch_add(1, Ordering::Relaxed) % KEYS)
}

/// A protocol whose replies have a fixed beginning and end.
#[derive(Clone, Copy)]
struct Text {
    request: fn(&str, &str) -> String,
    beginning: &'static [u8],
    end: &'static [u8],
}

const VALKEY: Text =
    Text { request: |key, _| format!("INCR {key}\r\n"), beginning: b":", end: b"\r\n" };

const AGENT: Text = Text {
    request: |key, value| {
        let headers = format!("Host: localhost\r\nContent-Length: {}", value.len());
        format!("PUT /v1/maps/m/{key} HTTP/1.1\r\n{headers}\r\n\r\n{value}")
    },
    beginning: b"HTTP/1.1 204",
    end: b"\r\n\r\n",
};

async fn write_text(protocol: Text, address: &str, load: Load) -> Result<()> {
    let state = Arc::new((address.to_owned(), Mutex::new(Vec::new())));
    load.run(move |body| {
        let state = Arc::clone(&state);
        async move {
            let (address, idle) = &*state;
            let reused = idle.lock().await.pop();
            let mut stream = match reused {
                Some(stream) => stream,
                None => TcpStream::connect(address).await?,
            };
            let request = (protocol.request)(&next_key(), str::from_utf8(&body)?);
            stream.write_all(request.as_bytes()).await?;
            let mut reply = Vec::with_capacity(512);
            while !reply.ends_with(protocol.end) {
                ensure!(
                    stream.read_buf(&mut reply).await? > 0,
                    "the server has closed the connection"
                );
            }
            ensure!(reply.starts_with(protocol.beginning), "{}", String::from_utf8_lossy(&reply));
            idle.lock().await.push(stream);
            Ok(body)
        }
    })
    .await
}

async fn write_to_etcd(address: &str, load: Load) -> Result<()> {
    let client =
        client::Grpc::new(Endpoint::from_shared(format!("http://{address}"))?.connect().await?);
    load.run(move |body| {
        let mut client = client.clone();
        async move {
            client.ready().await?;
            let put = Request::new(Put { key: next_key(), value: body.clone() });
            let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
            client.unary(put, path, ProstCodec::<Put, ()>::default()).await?;
            Ok(body)
        }
    })
    .await
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [kind, address, in_flight, seconds] = &arguments[..] else {
        bail!("give KIND ADDRESS IN_FLIGHT SECONDS");
    };
    let load = Load::parse("100", in_flight, seconds)?;
    match kind.as_str() {
        "valkey" => write_text(VALKEY, address, load).await,
        "agent" => write_text(AGENT, address, load).await,
        "etcd" => write_to_etcd(address, load).await,
        _ => bail!("the kinds are valkey, agent and etcd"),
    }
}
