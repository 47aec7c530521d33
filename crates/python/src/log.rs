//! Turns the events of `tracing` into records for Python's `logging`.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::stream;
use headcount::internal::text::redact;
use tokio::sync::mpsc;
use tracing::field::{Field, Visit};
use tracing::level_filters::LevelFilter;
use tracing::{Dispatch, Event, Level, Metadata, span};
use tracing_subscriber::Registry;
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use crate::source::Source;

/// More records than this are dropped and counted, while Python takes none.
const RECORDS_MAX: usize = 1_024;

/// `logging.DEBUG`.
const DEBUG: u8 = 10;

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
    let dispatch = Dispatch::new(Registry::default().with(Forwarder {
        level,
        records,
        dropped: AtomicU64::new(0),
    }));
    (dispatch, Source::stream(stream::poll_fn(move |context| receiver.poll_recv(context))))
}

impl Layer<Registry> for Forwarder {
    fn enabled(&self, about: &Metadata<'_>, _: Context<'_, Registry>) -> bool {
        *about.level() <= self.level && about.target().starts_with("headcount")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.level.into())
    }

    fn on_new_span(
        &self,
        span: &span::Attributes<'_>,
        id: &span::Id,
        context: Context<'_, Registry>,
    ) {
        let mut fields = Fields::default();
        span.record(&mut fields);
        context.span(id).inspect(|span| span.extensions_mut().insert(fields));
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, Registry>) {
        let level = match *event.metadata().level() {
            Level::ERROR => 40,
            Level::WARN => 30,
            Level::INFO => 20,
            _ => DEBUG,
        };
        // Debug records leave half of the queue to the other records.
        let has_room = level > DEBUG || self.records.capacity() > RECORDS_MAX / 2;
        let Some(room) = self.records.try_reserve().ok().filter(|_| has_room) else {
            self.dropped.fetch_add(1, Ordering::Relaxed);
            return;
        };
        let of_node =
            context.event_span(event).and_then(|span| span.extensions().get::<Fields>().cloned());
        let mut fields = of_node.unwrap_or_default();
        event.record(&mut fields);
        room.send((level, fields.0, self.dropped.swap(0, Ordering::Relaxed)));
    }
}

#[derive(Clone, Default)]
struct Fields(BTreeMap<&'static str, String>);

impl Visit for Fields {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.0.insert(field.name(), redact(&format!("{value:?}")).into_owned());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.0.insert(field.name(), redact(value).into_owned());
    }
}
