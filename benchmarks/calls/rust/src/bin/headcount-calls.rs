//! A Headcount node with default settings that serves or calls the service `echo`.

use anyhow::Result;
use headcount::Node;
use headcount_calls_benchmark::{Arguments, serve};

#[tokio::main]
async fn main() -> Result<()> {
    let Arguments { server, secrets, load } = Arguments::parse()?;
    let builder = match secrets {
        Some(secrets) => Node::builder("calls").key_file(secrets.join("keys")),
        None => Node::builder("calls").plain(),
    };
    let Some(load) = load else {
        let node = builder.name("server").bind(server).start().await?;
        node.serve("echo", |body| async { body });
        return serve().await;
    };
    let node = builder.name("client").bind("0.0.0.0:0").seeds([server]).start().await?;
    node.wait_for(2).await?;
    load.run(move |body| {
        let node = node.clone();
        async move { Ok(node.try_call("server", "echo", body).await?) }
    })
    .await
}
