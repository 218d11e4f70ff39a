//! The routes of the console: the files of the page, and one for each kind of question.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::refusal::Refusal;
use super::viewer::Viewer;
use super::{Console, access, assets, changes, groups, history, messages, overview, resets, topics, writing};
use crate::ids::NodeId;
use crate::ops::http::{Caller, Origin};
use crate::security::principal::Principal;

/// The longest question, which may hold a message to write.
const MAX_QUESTION_BYTES: usize = 2 << 20;

/// What the page has to know before anything else.
#[derive(Serialize)]
struct Welcome {
    node: NodeId,
    release: &'static str,
    /// `None` if this node asks for no login.
    user: Option<String>,
    /// Whether users can change something.
    may_change: bool,
    /// This node reaches no majority of the nodes, so what it knows may be old.
    is_cut_off: bool,
}

impl Console {
    pub(crate) fn router(self: &Arc<Self>) -> Router {
        if !self.config.broker.console_enable {
            return Router::new();
        }
        let mut router = Router::new();
        for asset in assets::ASSETS {
            let serve = move |State(console): State<Arc<Self>>, headers: HeaderMap| async move {
                match console.origin_check.check_host(&headers) {
                    Ok(()) => assets::response(asset),
                    Err(refusal) => Refusal::from(refusal).into_response(),
                }
            };
            router = router.route(asset.0, get(serve));
        }
        router
            .route("/console/api/{call}", post(answer).layer(DefaultBodyLimit::max(MAX_QUESTION_BYTES)))
            .with_state(Arc::clone(self))
    }
}

async fn answer(
    State(console): State<Arc<Console>>,
    ConnectInfo(Caller { origin, arrived_on }): ConnectInfo<Caller>,
    Path(call): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let Origin::Network(from) = origin else { return StatusCode::NOT_FOUND.into_response() };
    let answered = async {
        console.origin_check.check_request(&headers)?;
        match &*call {
            "login" => with_cookie(console.log_in(read(&body)?, from, arrived_on).await?),
            "logout" => with_cookie(console.log_out(&headers)),
            _ => console.answer(&call, console.user(&headers, from, arrived_on).await?, &body, from).await,
        }
    };
    answered.await.unwrap_or_else(Refusal::into_response)
}

fn with_cookie(cookie: HeaderValue) -> Result<Response, Refusal> {
    let mut response = written(&())?;
    response.headers_mut().insert(header::SET_COOKIE, cookie);
    Ok(response)
}

/// Reads a question.
fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Refusal> {
    serde_json::from_slice(body).map_err(|error| Refusal::invalid(error.to_string()))
}

fn written<T: Serialize>(answer: &T) -> Result<Response, Refusal> {
    let text = serde_json::to_string(answer).map_err(|error| Refusal::unavailable(error.to_string()))?;
    let headers = [(header::CONTENT_TYPE, "application/json"), (header::CACHE_CONTROL, "no-store")];
    Ok((headers, text).into_response())
}

impl Console {
    async fn answer(
        &self,
        call: &str,
        user: Option<Principal>,
        body: &[u8],
        from: SocketAddr,
    ) -> Result<Response, Refusal> {
        if call == "welcome" {
            return written(&Welcome {
                node: self.config.node_id,
                release: env!("CARGO_PKG_VERSION"),
                user: user.map(|user| user.name().to_owned()),
                may_change: self.config.broker.console_changes,
                is_cut_off: self.services().is_ok_and(|services| services.broker.is_cut_off()),
            });
        }
        let services = self.services()?;
        // The overview explains why a node does not catch up.
        if user.is_some() && call != "overview" && !self.has_caught_up.load(Ordering::Acquire) {
            return Err(Refusal::unavailable(
                "this node can't check your rights before it has caught up with its cluster: use another node",
            ));
        }
        let viewer = Arc::new(Viewer::new(services, user.unwrap_or_default(), from));
        match call {
            "overview" => written(&overview::show(self, &viewer).await?),
            "history" => written(&history::show(&viewer, &read(body)?).await?),
            "disks" => written(&topics::disks(&viewer, read(body)?).await?),
            "topics" => written(&topics::list(&viewer, &read(body)?).await),
            "topic" => written(&topics::show(&viewer, &read(body)?).await?),
            "consumers" => written(&groups::consumers(&viewer, &read(body)?).await?),
            "messages" => written(&messages::show(&self.readers, &viewer, &read(body)?).await?),
            "export" => written(&messages::export(&self.readers, &viewer, &read(body)?).await?),
            "groups" => written(&groups::list(&viewer, &read(body)?).await),
            "group" => written(&groups::show(&viewer, &read(body)?).await?),
            "users" => written(&access::users(&viewer, &read(body)?)?),
            "acls" => written(&access::acls(&viewer, &read(body)?)?),
            // The futures of changes would make that of every question large.
            _ => Box::pin(self.change(call, &viewer, body)).await,
        }
    }

    async fn change(&self, call: &str, viewer: &Viewer, body: &[u8]) -> Result<Response, Refusal> {
        match call {
            "create-topic" => written(&changes::create_topic(viewer, read(body)?).await?),
            "alter-topic" => written(&changes::alter_topic(viewer, read(body)?).await?),
            "add-partitions" => written(&changes::add_partitions(viewer, &read(body)?).await?),
            "delete-topic" => written(&changes::delete_topic(viewer, &read(body)?).await?),
            "produce" => written(&writing::produce(viewer, read(body)?).await?),
            "republish" => written(&writing::republish(&self.readers, viewer, &read(body)?).await?),
            "preview-reset" => written(&resets::preview(viewer, &read(body)?).await?),
            "reset-offsets" => written(&resets::reset(viewer, &read(body)?).await?),
            "delete-group" => written(&resets::delete_group(viewer, read(body)?).await?),
            "set-user" => written(&access::set_user(viewer, read(body)?).await?),
            "delete-user" => written(&access::delete_user(viewer, &read(body)?).await?),
            "create-acl" => written(&access::create_acl(viewer, read(body)?).await?),
            "delete-acl" => written(&access::delete_acl(viewer, read(body)?).await?),
            _ => Err(Refusal::unknown(format!("there is no question {call:?}"))),
        }
    }
}
