//! The commands of an operator, and their replies.

use prost::Message as _;

use crate::cluster::ClusterId;
use crate::error::DecodeError;
use crate::proto::{self, request::Kind};
pub use crate::proto::{Operation, OperationEntry};
use crate::request::with_head;

impl Operation {
    /// Encodes the request to a node of `cluster`, with its head.
    pub fn encode_request(self, cluster: ClusterId) -> Vec<u8> {
        let request = proto::Request { kind: Some(Kind::Operation(self)), ..Default::default() };
        with_head(cluster, &request)
    }

    /// Decodes a request without its head. `None` if it is any other request, or invalid.
    pub fn decode_request(bytes: &[u8]) -> Option<Operation> {
        match proto::Request::decode(bytes).ok()?.kind? {
            Kind::Operation(operation) => Some(operation),
            _ => None,
        }
    }

    /// Encodes a reply, without its length.
    pub fn encode_reply(&self) -> Vec<u8> {
        self.encode_to_vec()
    }

    /// Decodes a reply, without its length.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are no such message.
    pub fn decode_reply(bytes: &[u8]) -> Result<Operation, DecodeError> {
        Ok(Operation::decode(bytes)?)
    }
}
