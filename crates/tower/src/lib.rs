//! Balances requests over the serving members of a [`headcount`] cluster.
//!
//! This crate is meant for users of tower or tonic.
//!
//! [`ServingMembers`] follows a node's view and gives a balancer the members to use: those that
//! serve, have the required tags, and are in a suitable zone. It is a
//! [`tower::discover::Discover`], so tower's power-of-two-choices balancer accepts it directly:
//!
//! ```
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), tower::BoxError> {
//! # use std::convert::Infallible;
//! # use std::net::SocketAddr;
//! use std::time::Duration;
//!
//! use headcount::Node;
//! use headcount_tower::{LoadMetric, ServingMembers, address_in_tag};
//! use tokio::time::timeout;
//! use tower::balance::p2c::Balance;
//! use tower::{Service, ServiceExt};
//!
//! let node = Node::builder("orders").name("orders-7").bind("127.0.0.1:0").tag("http", ":8080");
//! let node = node.start().await?;
//! # fn client(to: SocketAddr) -> impl tower::Service<(), Response = SocketAddr, Error = Infallible> {
//! #     tower::service_fn(move |()| std::future::ready(Ok(to)))
//! # }
//! let members = ServingMembers::builder(&node).endpoint(address_in_tag("http"));
//! let services = members.weighed(LoadMetric::default(), |replica| client(*replica.endpoint()));
//! let mut balancer = Balance::new(services);
//!
//! // `ready` waits for as long as no member serves, so the timeout must include it.
//! let answered = async { balancer.ready().await?.call(()).await };
//! let answer = timeout(Duration::from_secs(5), answered).await??;
//! # assert_eq!(answer, SocketAddr::from(([127, 0, 0, 1], 8080)));
//! # Ok(())
//! # }
//! ```
//!
//! **Give each request a timeout, as above.** While no member serves, a balancer is not ready, and
//! returns no error. tower's `Timeout` layer does not help, because it starts only at `call`.
//!
//! # Which members are used
//! - A serving member that matches is inserted. A member that fails, leaves, drains or stops
//!   serving is removed at once. A member with a new address or a new process is removed and
//!   inserted again.
//! - A member that is unreachable from this node, or loses a required tag, is removed at once too.
//!   A member that returns from a failure is inserted when its recovery period ends.
//! - A *suspect* member stays, because most suspicions are refuted. Removing suspects on one
//!   observer's claim would cost healthy capacity just when it is short. [`Weighed`] services make
//!   a suspect ten times as expensive, so that others are preferred.
//! - With [`Builder::prefer_zone`], only members of that zone are used while enough of them serve,
//!   otherwise all.
//! - A member that comes and goes repeatedly is inserted later and later ([`Damping`]). Damping
//!   never delays a removal, and it is ignored if no other member is left.
//! - A [`Weighed`] or [`Supervised`] service whose `poll_ready` fails is made anew after a pause.
//! - When the node stops, the balancer keeps the last members.
//!
//! # gRPC
//! With the Cargo feature `tonic`, `ServingMembers::feed` keeps the members of tonic's
//! `Channel::balance_channel` up to date. The documentation of that method has an example.
//!
//! # Consistent hashing
//! [`Rendezvous`] maps keys to members, for caches and partitions. When a member comes or goes,
//! only its keys move. To keep its members up to date, pass each change from [`ServingMembers`] to
//! [`Rendezvous::follow`]. With zone preferences or damping, two clients can have different
//! members, and so pick different owners. If all nodes must agree on the owner, use
//! [`headcount::Node::assignment`].

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

mod damping;
mod filter;
mod latency;
mod rendezvous;
mod replica;
mod retry;
mod selection;
mod services;
mod serving_members;
#[cfg(feature = "tonic")]
mod tonic;
mod weighed;

pub use damping::Damping;
pub use rendezvous::Rendezvous;
pub use replica::{Replica, address_in_tag, at_port};
pub use retry::Supervised;
pub use services::{Services, WeighedServices};
pub use serving_members::{Builder, ServingMembers};
pub use weighed::{Cost, InFlight, LoadMetric, Tracked, Weighed};
