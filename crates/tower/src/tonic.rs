//! Feeds tonic's balancer, which takes changes through its own channel.

use headcount::Name;
use tokio::sync::mpsc;
use tonic::transport::Endpoint;
use tonic::transport::channel::Change;

use crate::serving_members::ServingMembers;

impl<E: Clone + PartialEq + Unpin> ServingMembers<E> {
    /// Sends the members to tonic's balancer. Run it as a task; it ends when the node stops or the
    /// channel is dropped. Replicas for which `make` returns no [`Endpoint`] are left out.
    ///
    /// ```no_run
    /// # struct OrdersClient;
    /// # impl OrdersClient {
    /// #     fn new(_: tonic::transport::Channel) -> OrdersClient { OrdersClient }
    /// #     async fn get(&mut self, _: ()) -> Result<(), tonic::Status> { Ok(()) }
    /// # }
    /// # async fn example(node: &headcount::Node, request: ()) -> Result<(), tower::BoxError> {
    /// use std::time::Duration;
    ///
    /// use headcount_tower::{ServingMembers, address_in_tag};
    /// use tokio::time::timeout;
    /// use tonic::transport::{Channel, Endpoint};
    ///
    /// let (channel, changes) = Channel::balance_channel(64);
    /// let members = ServingMembers::builder(node).endpoint(address_in_tag("grpc"));
    /// tokio::spawn(members.feed(changes, |replica| {
    ///     Endpoint::from_shared(format!("http://{}", replica.endpoint())).ok()
    /// }));
    ///
    /// let mut client = OrdersClient::new(channel);
    /// let response = timeout(Duration::from_secs(5), client.get(request)).await??;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// **Give each call a timeout, as above.** A call waits for as long as no member serves.
    /// [`Endpoint::timeout`] and [`tonic::Request::set_timeout`] apply only once a member is chosen.
    ///
    /// tonic's balancer chooses at random. To choose by load, give each member its own channel with
    /// `members.weighed(metric, |replica| endpoint_of(replica).connect_lazy())`, and use tower's
    /// balancer over them.
    pub async fn feed(
        mut self,
        changes: mpsc::Sender<Change<Name, Endpoint>>,
        mut make: impl FnMut(&crate::Replica<E>) -> Option<Endpoint>,
    ) {
        while let Some(change) = self.next().await {
            let change = match change {
                tower::discover::Change::Insert(name, replica) => match make(&replica) {
                    Some(endpoint) => Change::Insert(name, endpoint),
                    None => continue,
                },
                tower::discover::Change::Remove(name) => Change::Remove(name),
            };
            if changes.send(change).await.is_err() {
                return;
            }
        }
    }
}
