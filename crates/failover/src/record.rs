//! The lease as the watchdog saves it, so that the next watchdog can continue the leadership or the
//! demotion.

use std::fmt;
use std::str::FromStr;

use headcount_lead::Token;
use headcount_state::Time;

/// The lease of a service that has not been demoted yet. All times are since boot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub term: u64,
    pub token: Token,
    /// When the service must stop leading.
    pub until: Time,
    /// When the lease expires, so that another candidate can lead.
    pub free_at: Time,
    /// `--on-promote` has succeeded, and nothing has ended the leadership.
    pub is_promoted: bool,
}

/// A saved record, with the watchdog's [liveness timestamp](crate::Service::alive_until).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub at: Time,
    pub record: Record,
}

impl fmt::Display for Written {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Written { at, record: Record { term, token, until, free_at, is_promoted } } = self;
        let [at, until, free_at] = [at, until, free_at].map(|time| time.as_micros());
        write!(f, "{at} {term} {token} {until} {free_at} {}", u8::from(*is_promoted))
    }
}

impl FromStr for Written {
    type Err = ();

    fn from_str(text: &str) -> Result<Written, ()> {
        let numbers: Result<Vec<u64>, _> = text.split_whitespace().map(str::parse).collect();
        let Ok(&[at, term, token, until, free_at, is_promoted]) = numbers.as_deref() else {
            return Err(());
        };
        let [at, until, free_at] = [at, until, free_at].map(Time::from_micros);
        let is_promoted = is_promoted == 1;
        let record = Record { term, token: Token(token), until, free_at, is_promoted };
        Ok(Written { at, record })
    }
}
