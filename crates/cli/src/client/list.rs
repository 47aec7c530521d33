//! Reads a long list of the store item by item.

use std::fmt;
use std::io::{self, BufReader, Read};
use std::marker::PhantomData;
use std::sync::mpsc;

use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::body::{Buf, Bytes};
use serde::de::{DeserializeOwned, Deserializer, Error, SeqAccess, Visitor};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::{ANSWER_BYTES, Agent, DEADLINE, LIST_DEADLINE, broke_off, too_late, unreadable};
use crate::failure::Failure;

/// Takes the items of a list as they arrive.
pub(crate) trait Sink<T>: Send + 'static {
    fn push(&mut self, item: T) -> Result<(), Failure>;
}

impl Agent {
    /// Passes each item of a JSON array to `sink`, on another thread. The download does not wait for
    /// a slow sink, such as a pager, because the agent would close the connection.
    pub(crate) async fn list<T: DeserializeOwned, S: Sink<T>>(
        &self,
        path: &str,
        mut sink: S,
    ) -> Result<S, Failure> {
        let request = Request::get(path).body(Full::default());
        let request = request.map_err(|error| Failure::input(path, error))?;
        let (address, response) = self.open(request, DEADLINE).await?;

        let (sender, pieces) = mpsc::channel();
        let parsing = spawn_blocking(move || {
            let reader = BufReader::new(Download { pieces, current: Bytes::new() });
            parse(reader, &mut sink).map(|parsed| parsed.map(|()| sink))
        });
        let download = async move {
            let mut body = Limited::new(response.into_body(), ANSWER_BYTES);
            while let Some(frame) = body.frame().await {
                if sender.send(frame?.into_data().unwrap_or_default()).is_err() {
                    break;
                }
            }
            Ok(())
        };

        let downloaded = timeout(LIST_DEADLINE, download).await;
        let parsed = parsing.await.map_err(io::Error::other)??;
        let downloaded = downloaded.map_err(|_| too_late(&address, LIST_DEADLINE))?;
        downloaded.map_err(|error| broke_off(&address, error, true))?;
        Ok(parsed.map_err(|error| unreadable(&address, &error))?)
    }
}

/// Passes each item of a JSON array to `sink`. The outer error is that of the sink.
pub(crate) fn parse<T: DeserializeOwned>(
    text: impl Read,
    sink: &mut impl Sink<T>,
) -> Result<serde_json::Result<()>, Failure> {
    let mut input = serde_json::Deserializer::from_reader(text);
    let mut failure = None;
    let items = Items { sink, failure: &mut failure, item: PhantomData };
    let parsed = input.deserialize_seq(items).and_then(|()| input.end());
    failure.map_or(Ok(parsed), Err)
}

/// The body of an answer, as far as it has arrived.
struct Download {
    pieces: mpsc::Receiver<Bytes>,
    current: Bytes,
}

impl Read for Download {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() {
            let Ok(piece) = self.pieces.recv() else { return Ok(0) };
            self.current = piece;
        }
        (&mut self.current).reader().read(buffer)
    }
}

struct Items<'a, T, S> {
    sink: &'a mut S,
    failure: &'a mut Option<Failure>,
    item: PhantomData<T>,
}

impl<'de, T: DeserializeOwned, S: Sink<T>> Visitor<'de> for Items<'_, T, S> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            if let Err(failure) = self.sink.push(item) {
                *self.failure = Some(failure);
                return Err(A::Error::custom("the sink has failed"));
            }
        }
        Ok(())
    }
}
