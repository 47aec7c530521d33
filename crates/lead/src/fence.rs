//! How a resource refuses the requests of earlier leaders.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::arbiter::Token;

/// The largest token that a resource has seen.
///
/// For resources in the memory of one process. A persistent resource must store the token with its
/// data.
#[derive(Debug, Default)]
pub struct Fence(AtomicU64);

/// The request comes from an earlier leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("token {token} is out of date: a leader with token {newer} has been here")]
pub struct Stale {
    /// The token of the request.
    pub token: Token,
    /// The largest token that the resource has seen.
    pub newer: Token,
}

impl Fence {
    /// Call this with the token of each request, while no other request changes the resource.
    ///
    /// # Errors
    /// [`Stale`] if a request with a larger token was here before.
    pub fn check(&self, token: Token) -> Result<(), Stale> {
        let newer = Token(self.0.fetch_max(token.0, Ordering::SeqCst));
        if token < newer { Err(Stale { token, newer }) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_token_is_refused_after_a_newer_one_was_seen() {
        let fence = Fence::default();
        for token in [3, 3, 5] {
            assert_eq!(fence.check(Token(token)), Ok(()));
        }
        let refused = fence.check(Token(3)).expect_err("it is older").to_string();
        assert_eq!(refused, "token 3 is out of date: a leader with token 5 has been here");
        assert_eq!(fence.check(Token(5)), Ok(()));
    }
}
