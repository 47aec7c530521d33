//! Turns the events of `tracing` into records for Python's `logging`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream;
use tokio::sync::mpsc;
use tracing::field::{Field, Visit};
use tracing::{Dispatch, Event, Level, Metadata, Subscriber, span};

use crate::source::Source;

/// More records than this are dropped and counted, while Python takes none.
const RECORDS_MAX: usize = 1_024;

/// The level as Python numbers it, the fields, and the number of records dropped before this one.
type Record = (u8, BTreeMap<&'static str, String>, u64);

struct Forwarder {
    level: Level,
    records: mpsc::Sender<Record>,
    dropped: AtomicU64,
}

pub(crate) fn channel(debug: bool) -> (Dispatch, Source) {
    let (records, mut receiver) = mpsc::channel(RECORDS_MAX);
    let level = if debug { Level::DEBUG } else { Level::INFO };
    let dispatch = Dispatch::new(Forwarder { level, records, dropped: AtomicU64::new(0) });
    (dispatch, Source::stream(stream::poll_fn(move |context| receiver.poll_recv(context))))
}

impl Subscriber for Forwarder {
    fn enabled(&self, about: &Metadata<'_>) -> bool {
        about.is_event() && *about.level() <= self.level && about.target().starts_with("headcount")
    }

    fn event(&self, event: &Event<'_>) {
        let Ok(room) = self.records.try_reserve() else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let level = match *event.metadata().level() {
            Level::ERROR => 40,
            Level::WARN => 30,
            Level::INFO => 20,
            _ => 10,
        };
        let mut fields = Fields::default();
        event.record(&mut fields);
        room.send((level, fields.0, self.dropped.swap(0, Ordering::Relaxed)));
    }

    // No span is enabled.
    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }
    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}
    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}
    fn enter(&self, _: &span::Id) {}
    fn exit(&self, _: &span::Id) {}
}

#[derive(Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), format!("{value:?}"));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), value.to_owned());
    }
}
