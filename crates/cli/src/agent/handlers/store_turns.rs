//! A list copies keys under the store's lock, on a thread that the protocol needs too. So lists
//! take turns.

use tokio::sync::Mutex;

use super::pieces;
use crate::agent::connections::despite_half_close;

#[derive(Default)]
pub(super) struct StoreTurns(Mutex<()>);

impl StoreTurns {
    /// Calls `copy` in its turn. The protocol runs before each copy, because many short copies
    /// delay it as much as a long one.
    pub(super) async fn take<T>(&self, copy: impl FnOnce() -> T) -> T {
        despite_half_close(async {
            let _turn = self.0.lock().await;
            pieces::yield_to_protocol().await;
            copy()
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use axum::Router;
    use axum::routing::get;
    use futures_util::future::join_all;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::time::{Instant, sleep};

    use super::*;
    use crate::agent::connections::tests::Server;

    const LIST: &str = "GET / HTTP/1.1\r\n\r\n";

    fn start() -> (Server, Arc<StoreTurns>) {
        let turns = Arc::new(StoreTurns::default());
        let shared = Arc::clone(&turns);
        let list = async move || shared.take(|| "listed").await;
        (Server::serve(Router::new().route("/", get(list))), turns)
    }

    /// Closes the sending side of each client while its first list waits. Counts the answers.
    async fn answers_after_half_close(turns: &StoreTurns, mut clients: Vec<DuplexStream>) -> usize {
        let turn = turns.0.lock().await;
        sleep(Duration::from_millis(1)).await;
        for client in &mut clients {
            client.shutdown().await.unwrap();
        }
        sleep(Duration::from_millis(1)).await;
        drop(turn);

        let start = Instant::now();
        let mut answers = String::new();
        for client in &mut clients {
            client.read_to_string(&mut answers).await.unwrap();
        }
        assert_eq!(start.elapsed(), Duration::ZERO, "a connection ends with its last answer");
        answers.matches("listed").count()
    }

    #[tokio::test(start_paused = true)]
    async fn half_closed_clients_get_200_lists_in_a_row_beside_a_poller() {
        let (server, turns) = start();
        let mut poller = server.send("").await;
        let mut answer = [0; 1_024];
        for _ in 0..200 {
            poller.write_all(LIST.as_bytes()).await.unwrap();
            let client = server.send(LIST).await;
            assert_eq!(answers_after_half_close(&turns, vec![client]).await, 1);
            let bytes = poller.read(&mut answer).await.unwrap();
            assert!(answer[..bytes].ends_with(b"listed"));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn half_closed_clients_get_200_lists_at_once() {
        let (server, turns) = start();
        let clients = join_all((0..200).map(|_| server.send(LIST))).await;
        assert_eq!(answers_after_half_close(&turns, clients).await, 200);
    }

    #[tokio::test(start_paused = true)]
    async fn a_second_list_is_answered_if_it_arrives_with_the_half_close() {
        let (server, _) = start();
        let mut client = server.send(LIST).await;
        sleep(Duration::from_millis(1)).await;
        client.write_all(LIST.as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();

        let mut answers = String::new();
        client.read_to_string(&mut answers).await.unwrap();
        assert_eq!(answers.matches("listed").count(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_half_closed_client_gets_all_its_pipelined_lists() {
        let (server, turns) = start();
        for lists in [1, 2, 200] {
            let client = server.send(&LIST.repeat(lists)).await;
            assert_eq!(answers_after_half_close(&turns, vec![client]).await, lists);
        }
    }
}
