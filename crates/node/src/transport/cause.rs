//! Why a stream has failed, as far as this node can tell. The engine gets only a text.

use std::io::ErrorKind;
use std::time::Duration;

use headcount_swim::StreamEnd;

use crate::transport::connection::ConnectionError;

/// Each cause has its own remedy when a join fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    SentNothing,
    ClosedEarly,
    NotFinished,
    TooSlow,
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Cause::SentNothing => "the peer sent nothing",
            Cause::ClosedEarly => "the peer closed the connection too early",
            Cause::NotFinished => "the stream did not finish",
            Cause::TooSlow => "only a part of the data arrived",
        }
    }

    /// The end of a stream that has timed out with this cause.
    pub(crate) fn after(self, time: Duration) -> Failure {
        let end = StreamEnd::Failed(format!("{} within {time:?}", self.as_str()));
        Failure { end, cause: Some(self) }
    }
}

/// How a stream ended before the engine closed it.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) end: StreamEnd,
    pub(crate) cause: Option<Cause>,
}

impl From<StreamEnd> for Failure {
    fn from(end: StreamEnd) -> Failure {
        Failure { cause: (end == StreamEnd::Finished).then_some(Cause::ClosedEarly), end }
    }
}

impl From<ConnectionError> for Failure {
    fn from(error: ConnectionError) -> Failure {
        match error {
            ConnectionError::Io(error) => match error.kind() {
                ErrorKind::ConnectionRefused => StreamEnd::Refused.into(),
                ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
                    let cause = Cause::ClosedEarly;
                    Failure {
                        end: StreamEnd::Failed(cause.as_str().to_owned()),
                        cause: Some(cause),
                    }
                }
                _ => StreamEnd::Failed(error.to_string()).into(),
            },
            ConnectionError::OtherProtocol => StreamEnd::OtherProtocol.into(),
            ConnectionError::Keys(keys) => StreamEnd::NoCommonKey(keys.to_string()).into(),
        }
    }
}
