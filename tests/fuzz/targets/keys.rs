//! Tickets and key files are refused, or survive a round trip.

#![no_main]

use headcount::keys::{KeyList, Ticket};
use headcount_fuzz::{released, seed};

libfuzzer_sys::fuzz_target!(
    init: seed("keys", [released("keys"), released("ticket")].concat()),
    |input: &[u8]| check(&String::from_utf8_lossy(input))
);

fn check(text: &str) {
    let ticket =
        |cluster: &str, keys| Ticket { cluster: cluster.to_owned(), seeds: Vec::new(), keys };
    let of_key_file = text.parse().ok().map(|keys| ticket("cluster", keys));
    // Line breaks in the name carry the input past the checksum, into all fields.
    let with_checksum = ticket(text, KeyList::default()).to_text();
    for ticket in [text.parse().ok(), with_checksum.parse().ok(), of_key_file].into_iter().flatten()
    {
        assert_eq!(ticket.to_text().parse(), Ok(ticket));
    }
}
