//! What a rolling restart or upgrade asks of an agent.

use headcount::view::VotersView;
use serde::{Deserialize, Serialize};
use utoipa::openapi::{RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

/// Whether an agent has caught up since its start.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct CaughtUp {
    /// Whether a rolling restart may stop the next member. Also true for an agent that is alone.
    pub(crate) caught_up: bool,
    /// What the agent still waits for. Null once it has caught up.
    pub(crate) reason: Option<String>,
}

/// The release that a member runs, and its voters.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ReleaseView {
    /// Such as `0.2.0`. Null if the member is too old to tell.
    pub(crate) release: Option<String>,
    /// Absent unless the member has voters or an expected size.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(schema_with = voters_schema)]
    pub(crate) voters: Option<VotersView>,
}

/// An object or null, because a reference would change the field's type in generated clients.
fn voters_schema() -> RefOr<Schema> {
    let mut schema = VotersView::schema();
    if let RefOr::T(Schema::Object(object)) = &mut schema {
        object.schema_type = [Type::Object, Type::Null].into_iter().collect();
    }
    schema
}

impl ReleaseView {
    pub(crate) fn new(release: Option<String>, voters: Option<VotersView>) -> ReleaseView {
        ReleaseView { release, voters: voters.filter(|voters| *voters != VotersView::default()) }
    }
}
