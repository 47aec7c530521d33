//! A tonic server or client with default settings. The message has one field of the type `bytes`.

use std::convert::Infallible;
use std::fs::read;
use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::Result;
use bytes::Bytes;
use headcount_calls_benchmark::{Arguments, Load, serve};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Certificate, ClientTlsConfig, Endpoint, Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status, client, server};
use tonic_prost::ProstCodec;
use tower::service_fn;

type Codec = ProstCodec<Bytes, Bytes>;

#[tokio::main]
async fn main() -> Result<()> {
    let Arguments { server, secrets, load } = Arguments::parse()?;
    match load {
        Some(load) => run_client(server, secrets, load).await,
        None => run_server(server, secrets).await,
    }
}

async fn run_server(address: SocketAddr, secrets: Option<PathBuf>) -> Result<()> {
    let mut builder = Server::builder();
    if let Some(secrets) = secrets {
        let (certificate, key) = (read(secrets.join("cert.pem"))?, read(secrets.join("key.pem"))?);
        let identity = Identity::from_pem(certificate, key);
        builder = builder.tls_config(ServerTlsConfig::new().identity(identity))?;
    }
    let service = service_fn(|request| async {
        let echo = service_fn(|request: Request<Bytes>| async {
            Ok::<_, Status>(Response::new(request.into_inner()))
        });
        Ok::<_, Infallible>(server::Grpc::new(Codec::default()).unary(echo, request).await)
    });
    let incoming = TcpIncoming::bind(address)?.with_nodelay(Some(true));
    tokio::select! {
        served = builder.serve_with_incoming(service, incoming) => Ok(served?),
        ended = serve() => ended,
    }
}

async fn run_client(server: SocketAddr, secrets: Option<PathBuf>, load: Load) -> Result<()> {
    let endpoint = match secrets {
        Some(secrets) => {
            let certificate = Certificate::from_pem(read(secrets.join("cert.pem"))?);
            let tls = ClientTlsConfig::new().ca_certificate(certificate).domain_name("server");
            Endpoint::from_shared(format!("https://{server}"))?.tls_config(tls)?
        }
        None => Endpoint::from_shared(format!("http://{server}"))?,
    };
    let client = client::Grpc::new(endpoint.connect().await?);
    load.run(move |body| {
        let mut client = client.clone();
        async move {
            client.ready().await?;
            let path = PathAndQuery::from_static("/calls.Echo/Echo");
            Ok(client.unary(Request::new(body), path, Codec::default()).await?.into_inner())
        }
    })
    .await
}
