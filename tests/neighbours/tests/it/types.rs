//! This module only has to compile.

use anyhow::Result;
use headcount::{Node, Serving};
use headcount_arbiter::{Elections, Voters};

use crate::{LIMIT, builder};

fn _futures_are_send_and_errors_suit_anyhow(node: Node) -> tokio::task::JoinHandle<Result<()>> {
    tokio::spawn(async move {
        let (store, members) = (node.store(), node.wait_for(1).await?);
        builder("a").start().await?.ready().await?;
        builder("a").start_on(headcount::transport::Udp::bind(node.address()).await?).await?;
        let _ = node.join(["a"], LIMIT).await;
        node.set_seeds(["a"]).await?;
        node.set_tags([("a", "b")]).await?;
        node.set_tag("a", "b").await?;
        node.remove_tag("a").await?;
        node.set_serving(Serving::Draining).await?;
        node.set_load(None).await?;
        node.evict("a", LIMIT, "b").await?;
        node.unban("a").await?;
        node.forget(&["a"]).await?;
        node.census().await?;
        node.view_of("a").await?;
        node.catching_up().await;
        node.call("a", "b", "c").await?;
        node.try_call_within("a", "b", "c", LIMIT).await?;
        node.try_call_repeatable("a", "b", "c").await?;
        node.call_all(members.serving(), "b", "c", LIMIT).await;
        node.call_each(members.serving(), "b", "c", LIMIT).next().await;
        node.events().next().await;
        node.watch_assignment(|_| true).next().await;
        store.complete().await?;
        store.refresh(LIMIT).await;
        store.spread(store.set("a", "b")?, LIMIT).await;
        store.subscribe("a").next().await;
        headcount_tower::ServingMembers::builder(&node)
            .endpoint(headcount_tower::at_port(80))
            .next()
            .await;
        headcount::testing::Cluster::start(1).await.agreement().await;
        let elections = Elections::voter(&node, Voters::new(["a"])?, "a").await?;
        let seat = elections.group("a").try_campaign().await?;
        seat.token()?;
        seat.lost().await;
        seat.must_resign().await;
        seat.resign().await;
        elections.hand_over().await;
        node.leave(LIMIT).await;
        node.shutdown().await;
        Ok(())
    })
}
