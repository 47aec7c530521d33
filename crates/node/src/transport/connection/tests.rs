//! What a message costs on a connection, and that it arrives whole.

use std::pin::Pin;
use std::task::{Context, Poll};

use headcount_seal::{Key, KeyList};
use headcount_state::MemberId;
use headcount_wire::ClusterId;
use tokio::io::{DuplexStream, ReadBuf, duplex};

use super::*;

/// Counts the reads that return bytes, which are system calls on a socket.
struct Counted(DuplexStream, usize);

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.0).poll_read(cx, buffer);
        self.1 += usize::from(read.is_ready());
        read
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

/// A sender and a receiver, with a pipe of this size between them.
async fn connect(is_encrypted: bool, pipe_bytes: usize) -> [Connection<Counted>; 2] {
    let (near, far) = duplex(pipe_bytes);
    let (near, far) = (Counted(near, 0), Counted(far, 0));
    if !is_encrypted {
        return [near, far].map(|stream| Connection::new(stream, None, KeyIds::PLAIN));
    }
    let list: KeyList = Key::from_bytes([1; Key::BYTES]).to_text().parse().unwrap();
    let keyring = Keyring::new(ClusterId::of("c"), &list);
    let keys = StreamKeys::of(&Sealer::new(keyring, MemberId::of("a")));
    let (sender, receiver) = tokio::join!(
        Connection::open(&keys, [std::future::ready(Ok(near))]),
        Connection::accept(&keys, far)
    );
    [sender.unwrap(), receiver.unwrap()]
}

fn body(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

async fn receive(receiver: &mut Connection<Counted>, length: usize) -> Bytes {
    assert_eq!(&receiver.first_bytes().await.unwrap(), b"head");
    assert!(receiver.read_exact(&mut [0; 4]).await.unwrap());
    receiver.read(length).await.unwrap()
}

#[tokio::test]
async fn a_small_message_takes_one_read() {
    for is_encrypted in [false, true] {
        let [mut sender, mut receiver] = connect(is_encrypted, 4_096).await;
        receiver.stream.stream.1 = 0;
        sender.write_parts(b"head", &body(500)).await.unwrap();
        assert_eq!(receive(&mut receiver, 500).await, body(500));
        assert_eq!(receiver.stream.stream.1, 1, "encrypted: {is_encrypted}");
    }
}

#[tokio::test]
async fn messages_of_any_length_arrive_whole_however_the_stream_divides_them() {
    let lengths = [0, 1, 1_020, 1_024, 4_095, 4_096, 65_515, 65_516, 65_536, 600_000];
    for (is_encrypted, pipe_bytes) in [(false, 97), (false, 1 << 20), (true, 97), (true, 1 << 20)] {
        let [mut sender, mut receiver] = connect(is_encrypted, pipe_bytes).await;
        let send = async move {
            for length in lengths {
                sender.write_parts(b"head", &body(length)).await.unwrap();
            }
        };
        let receive = async {
            for length in lengths {
                assert!(receive(&mut receiver, length).await == body(length), "{length}");
            }
            assert!(!receiver.read_exact(&mut [0]).await.unwrap());
        };
        tokio::join!(send, receive);
    }
}

#[tokio::test]
async fn a_message_keeps_little_more_memory_than_its_length() {
    for is_encrypted in [false, true] {
        let [mut sender, mut receiver] = connect(is_encrypted, 1 << 20).await;
        for length in [65_536, 10, 5_000, 200_000] {
            sender.write_parts(b"head", &body(length)).await.unwrap();
            let message = receive(&mut receiver, length).await.try_into_mut();
            let capacity = message.expect("the connection does not keep it").capacity();
            assert!(capacity <= length + length / 2, "{capacity} for {length}");
        }
    }
}

#[tokio::test]
async fn a_stream_that_ends_within_an_encrypted_message_is_an_error() {
    for sent in 1..26 {
        let [mut sender, mut receiver] = connect(true, 4_096).await;
        let sealed = sender.channel.as_mut().unwrap().seal(b"head", b"body").unwrap();
        sender.stream.write_all(&sealed[..sent]).await.unwrap();
        drop(sender);
        assert!(receiver.read_exact(&mut [0; 4]).await.is_err(), "{sent}");
    }
}
