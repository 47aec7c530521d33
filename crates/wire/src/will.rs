//! Wills: the secret of a process, with which others prove its death.

use std::fmt;

use headcount_state::{Instance, MemberId};
use prost::Message as _;
use sha2::{Digest, Sha256};

use crate::cluster::ClusterId;
use crate::proto::{self, request::Kind};
use crate::request::with_head;

/// The secret from which a process derives its instance. `Debug` does not show it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Will {
    member: MemberId,
    pub(crate) secret: [u8; Will::SECRET_BYTES],
}

impl Will {
    /// The size of a secret.
    pub const SECRET_BYTES: usize = 16;

    /// The will of a process of `member`. The secret must be random.
    pub fn new(member: MemberId, secret: [u8; Will::SECRET_BYTES]) -> Will {
        Will { member, secret }
    }

    /// Whose will it is.
    pub fn member(&self) -> MemberId {
        self.member
    }

    /// The instance of the process: a hash of member and secret. `None` if that is 0; draw another
    /// secret.
    pub fn instance(&self) -> Option<Instance> {
        let hash = Sha256::new_with_prefix("headcount will")
            .chain_update(self.member.as_u64().to_le_bytes())
            .chain_update(self.secret)
            .finalize();
        Instance::from_u64(u64::from_le_bytes(*hash.first_chunk()?))
    }

    /// Encodes the request that gives it to a member of `cluster`, with its head.
    pub fn encode_request(&self, cluster: ClusterId) -> Vec<u8> {
        let will = proto::Will { id: self.member.as_u64(), secret: self.secret.to_vec() };
        with_head(cluster, &proto::Request { kind: Some(Kind::Will(will)), ..Default::default() })
    }

    /// Decodes a request without its head. `None` if it is no will.
    pub fn decode_request(bytes: &[u8]) -> Option<Will> {
        let Kind::Will(will) = proto::Request::decode(bytes).ok()?.kind? else { return None };
        Some(Will::new(MemberId::from_u64(will.id)?, will.secret.try_into().ok()?))
    }
}

impl fmt::Debug for Will {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Will").field("member", &self.member).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{REQUEST_HEAD_BYTES, Request, RequestHeader};

    fn will() -> Will {
        Will::new(MemberId::from_u64(1).expect("not zero"), [171; Will::SECRET_BYTES])
    }

    #[test]
    fn the_instance_is_the_documented_hash() {
        assert_eq!(will().instance().map(Instance::as_u64), Some(0xdd0_4267_8f0e_8893));
    }

    #[test]
    fn wills_and_other_requests_do_not_decode_as_each_other() {
        let cluster = ClusterId::of("test");
        let bytes = &will().encode_request(cluster)[REQUEST_HEAD_BYTES..];
        assert_eq!(Will::decode_request(bytes), Some(will()));
        assert_eq!(Will::decode_request(&bytes[..bytes.len() - 1]), None);
        assert!(Request::decode(bytes).is_err());
        let view = Request::View.encode(cluster, &RequestHeader::default());
        assert_eq!(Will::decode_request(&view[REQUEST_HEAD_BYTES..]), None);
    }

    #[test]
    fn debug_output_does_not_depend_on_the_secret() {
        let other = Will { secret: [1; Will::SECRET_BYTES], ..will() };
        assert_eq!(format!("{:?}", will()), format!("{other:?}"));
    }
}
