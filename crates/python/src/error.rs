//! Errors as the exceptions of `headcount.errors`. Making one does not call Python.

use std::time::Duration;

use headcount::{CallError, CallFailure, NodeError};
use pyo3::{PyErr, PyResult, import_exception};

import_exception!(headcount.errors, BindError);
import_exception!(headcount.errors, ConfigError);
import_exception!(headcount.errors, DeliveryError);
import_exception!(headcount.errors, ForkedError);
import_exception!(headcount.errors, HeadcountError);
import_exception!(headcount.errors, LimitError);
import_exception!(headcount.errors, NoAnswerError);
import_exception!(headcount.errors, NotDeliveredError);
import_exception!(headcount.errors, NotRunningError);
import_exception!(headcount.errors, OverloadedError);
import_exception!(headcount.errors, SeatLostError);
import_exception!(headcount.errors, ServiceError);
import_exception!(headcount.errors, UnknownMemberError);
import_exception!(headcount.errors, UnknownServiceError);

/// Over 300 years. Sums of such times overflow no clock.
const SECONDS_MAX: f64 = 1e10;

pub(crate) fn of_node(error: NodeError) -> PyErr {
    let text = error.to_string();
    match error {
        NodeError::Bind { source, .. } => BindError::new_err((source.raw_os_error(), text)),
        NodeError::NoKey { .. } => ConfigError::new_err(
            "members on other hosts need a key; pass ticket= \
             (`python -m headcount ticket --cluster NAME --seed HOST:PORT` makes one), \
             or plain=True: then every host that reaches this node can read and change the member list",
        ),
        NodeError::UnknownMember(_) => {
            UnknownMemberError::new_err(format!("{text}; node.members has the known ones"))
        }
        NodeError::NoAnswer { .. } if !error.may_have_run() => NotDeliveredError::new_err(text),
        NodeError::NoAnswer { .. } => NoAnswerError::new_err(text),
        NodeError::Stopped => NotRunningError::new_err(text),
        NodeError::Ban(_) => LimitError::new_err(text),
        NodeError::Randomness(_) => HeadcountError::new_err(text),
        _ => ConfigError::new_err(text),
    }
}

pub(crate) fn of_call(error: CallError) -> PyErr {
    let text = error.to_string();
    match error {
        CallError::Node(error) => of_node(error),
        CallError::Service { failure: CallFailure::UnknownService, .. } => {
            UnknownServiceError::new_err(text)
        }
        CallError::Service { .. } => ServiceError::new_err(text),
        CallError::Overloaded { .. } => OverloadedError::new_err(text),
        _ => NoAnswerError::new_err(text),
    }
}

pub(crate) fn of_store(error: headcount::store::Error) -> PyErr {
    match error {
        headcount::store::Error::Stopped => of_node(NodeError::Stopped),
        headcount::store::Error::Leaving => NotRunningError::new_err(error.to_string()),
        _ => limit(error),
    }
}

pub(crate) fn limit(error: impl ToString) -> PyErr {
    LimitError::new_err(error.to_string())
}

pub(crate) fn invalid(argument: &str, problem: impl ToString) -> PyErr {
    ConfigError::new_err(format!("{argument}: {}", problem.to_string()))
}

pub(crate) fn duration(argument: &str, seconds: f64) -> PyResult<Duration> {
    if !(0.0..=SECONDS_MAX).contains(&seconds) {
        let problem = format!("{seconds} is out of range; use 0 to {SECONDS_MAX:e} seconds");
        return Err(invalid(argument, problem));
    }
    Ok(Duration::from_secs_f64(seconds))
}

pub(crate) fn check_running(node: &headcount::Node) -> PyResult<()> {
    node.condition().running.then_some(()).ok_or_else(|| of_node(NodeError::Stopped))
}
