//! Routes with their OpenAPI document.

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use axum::routing::get;
use serde_json::{Value, json};
use utoipa::OpenApi as _;
use utoipa::openapi::path::Paths;
use utoipa::openapi::schema::Schema;
use utoipa::openapi::{Components, OpenApi, RefOr};
use utoipa_axum::router::UtoipaMethodRouter;

use crate::agent::handlers::error::JSON;
use crate::api::error::ErrorAnswer;

#[derive(utoipa::OpenApi)]
#[openapi(
    info(
        title = "Headcount agent",
        description = "What an agent knows of its cluster, and how to change it."
    ),
    components(schemas(ErrorAnswer))
)]
struct Document;

type Description = (Vec<(String, RefOr<Schema>)>, Paths);

/// Any bytes, as they are
#[derive(utoipa::ToSchema)]
#[schema(value_type = String, format = Binary)]
#[expect(dead_code, reason = "it only describes bodies; `Vec<u8>` would be an array of integers")]
pub(super) struct RawBytes(Vec<u8>);

/// A router that can describe its routes.
///
/// The document takes megabytes while it is built, and few agents are asked for it. So each answer
/// builds its own.
pub(crate) struct Routes<S = ()> {
    router: Router<S>,
    descriptions: Vec<Box<dyn Fn() -> Description + Send + Sync>>,
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    pub(crate) fn new() -> Routes<S> {
        Routes { router: Router::new(), descriptions: Vec::new() }
    }

    /// Adds the operations of one path: `|| routes!(..)`.
    pub(crate) fn routes(mut self, operations: fn() -> UtoipaMethodRouter<S>) -> Routes<S> {
        let (_, paths, handlers) = operations();
        for path in paths.paths.keys() {
            self.router = self.router.route(path, handlers.clone());
        }
        self.descriptions.push(Box::new(move || {
            let (schemas, paths, _) = operations();
            (schemas, paths)
        }));
        self
    }

    pub(crate) fn merge(mut self, other: Routes<S>) -> Routes<S> {
        self.router = self.router.merge(other.router);
        self.descriptions.extend(other.descriptions);
        self
    }

    /// Changes the router, for instance with a layer. Its paths stay.
    pub(crate) fn map<T>(self, change: impl FnOnce(Router<S>) -> Router<T>) -> Routes<T> {
        Routes { router: change(self.router), descriptions: self.descriptions }
    }
}

impl Routes {
    /// The router, with the document at `/v1/openapi.json` and the list of all operations at `/v1`.
    pub(crate) fn documented(self) -> Router {
        let descriptions = Arc::new(self.descriptions);
        let describe = move || {
            let mut document = Document::openapi();
            for (schemas, paths) in descriptions.iter().map(|description| description()) {
                let components = document.components.get_or_insert_with(Components::new);
                components.schemas.extend(schemas);
                document.paths.merge(paths);
            }
            complete(&document)
        };
        let index = describe.clone();
        self.router
            .route("/v1", get(async move || answer(&index().1)))
            .route("/v1/openapi.json", get(async move || answer(&describe().0)))
    }
}

fn answer(document: &Value) -> impl IntoResponse + use<> {
    ([(CONTENT_TYPE, JSON)], document.to_string())
}

/// The document, with what all operations have in common, and the list of all operations.
fn complete(document: &OpenApi) -> (Value, Value) {
    let mut document = json!(document);
    document["components"]["headers"]["Doubt"] = json!({
        "description": "Present if the answer may be incomplete: `excluded`, `joining` or `alone` if the agent may \
                        not know its cluster, and `synchronizing` if the store lacks the data of its peers",
        "schema": {"type": "string"},
    });

    let schema = json!({"$ref": "#/components/schemas/ErrorAnswer"});
    let error = json!({"description": "An error", "content": {JSON: {"schema": schema}}});
    let mut index = Vec::new();
    for (path, methods) in document["paths"].as_object_mut().into_iter().flatten() {
        for (method, operation) in methods.as_object_mut().into_iter().flatten() {
            operation["responses"]["default"] = error.clone();
            for (_, response) in operation["responses"].as_object_mut().into_iter().flatten() {
                complete_response(response);
            }
            let method = method.to_uppercase();
            let summary = &operation["summary"];
            index.push(json!({"method": method, "path": path, "summary": summary}));
        }
    }
    (document, json!({"paths": index}))
}

fn complete_response(response: &mut Value) {
    // OpenAPI requires a description, even where the operation's summary says it all.
    if response.get("description").is_none() {
        response["description"] = json!("Success");
    }
    response["headers"]["Headcount-Doubt"] = json!({"$ref": "#/components/headers/Doubt"});
}
