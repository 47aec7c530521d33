//! Two stores that know each other, for tests of messages, limits and costs.

#![expect(clippy::unwrap_used, reason = "a helper's failure is the test's failure")]

use headcount_state::{Instance, Name, Time};
use headcount_store::{Limits, Message, Received, Store, Update};

/// A store of the process with this number.
pub(crate) fn store(name: &str, process: u64, limits: Limits) -> Store {
    let instance = Instance::from_u64(process).unwrap();
    Store::new(Time::ZERO, &Name::new(name).unwrap(), instance, limits, 1)
}

pub(crate) fn set_member(store: &mut Store, name: &str, process: u64, is_live: bool) {
    store.set_member(&Name::new(name).unwrap(), Instance::from_u64(process).unwrap(), is_live);
}

/// The stores `owner` and `reader`.
pub(crate) fn pair(limits: Limits) -> (Store, Store) {
    let mut reader = store("reader", 1, limits);
    set_member(&mut reader, "owner", 1, true);
    (store("owner", 1, limits), reader)
}

/// The reader fetches what it lacks of the owner's keys. Returns the length of the transfer in
/// bytes.
pub(crate) fn fetch(reader: &mut Store, owner: &mut Store) -> usize {
    let request = Message { held: reader.held().collect(), ..Message::default() };
    let updates = owner.answer_at(Time::ZERO, &request).updates;
    for update in &updates {
        let Update::Keys(delta) = update else { continue };
        assert_eq!(reader.receive(delta), Received::Applied);
    }
    updates.iter().map(Update::len).sum()
}
