//! The routes of the console: the files of the page, and one for each kind of question.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{AppendHeaders, IntoResponse, Response};
use axum::routing::{get, post};
use helix_platform::ids::NodeId;
use helix_platform::ops::http::{Caller, Origin};
use helix_platform::security::principal::Principal;
use helix_replication::controller::levels::migration;
use serde::Serialize;

use super::answer::Answer;
use super::assets;
use super::question::{self, SHORT_BYTES, read};
use super::refusal::Refusal;
use super::turns::{Turn, Turns};
use crate::cluster::{history, overview, recovery};
use crate::groups::resets;
use crate::login::sign_on::{self, SignOn, SignedOut};
use crate::login::viewer::Viewer;
use crate::messages::writing;
use crate::subjects::changes as subject_changes;
use crate::topics::changes;
use crate::{Console, access, configs, groups, messages, quotas, subjects, topics};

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
    pub fn router(self: &Arc<Self>) -> Router {
        if !self.config.broker.console_enable {
            return Router::new();
        }
        let mut router = sign_on::routes();
        for asset in assets::ASSETS {
            let serve = move |State(console): State<Arc<Self>>, headers: HeaderMap| async move {
                match console.origin_check.check_host(&headers) {
                    Ok(()) => assets::response(asset),
                    Err(refusal) => Refusal::from(refusal).into_response(),
                }
            };
            router = router.route(asset.0, get(serve));
        }
        router.route("/console/api/{call}", post(answer)).with_state(Arc::clone(self))
    }
}

async fn answer(
    State(console): State<Arc<Console>>,
    ConnectInfo(Caller { origin, arrived_on }): ConnectInfo<Caller>,
    Path(call): Path<String>,
    headers: HeaderMap,
    mut body: Body,
) -> Response {
    let Origin::Network(from) = origin else { return StatusCode::NOT_FOUND.into_response() };
    let answered = async {
        console.origin_check.check_request(&headers)?;
        match &*call {
            "login" => {
                let given = read(&question::receive(&mut body, SHORT_BYTES).await?)?;
                with_cookies(&(), vec![console.log_in(given, from, arrived_on).await?])
            }
            "logout" => {
                let of_password = console.log_out(&headers);
                let SignedOut { mut cookies, next_url } = console.sign_out(&headers).await?;
                cookies.push(of_password);
                with_cookies(&next_url, cookies)
            }
            "sign-on" => with_cookies(&console.sign_on.as_ref().map(SignOn::start_url), Vec::new()),
            _ => {
                console.answer(&call, console.user(&headers, from, arrived_on).await?, &mut body, from).await
            }
        }
    };
    let response = answered.await.unwrap_or_else(Refusal::into_response);
    question::skip(&mut body).await;
    response
}

fn with_cookies(answer: &impl Serialize, cookies: Vec<HeaderValue>) -> Result<Response, Refusal> {
    let cookies = AppendHeaders(cookies.into_iter().map(|cookie| (header::SET_COOKIE, cookie)));
    Ok((cookies, Answer::of(answer)?).into_response())
}

impl Console {
    async fn answer(
        &self,
        call: &str,
        user: Option<Principal>,
        body: &mut Body,
        from: SocketAddr,
    ) -> Result<Response, Refusal> {
        if call == "welcome" {
            let welcome = Answer::of(&Welcome {
                node: self.config.node_id,
                release: env!("CARGO_PKG_VERSION"),
                user: user.map(|user| user.name().to_owned()),
                may_change: self.config.broker.console_changes,
                is_cut_off: self.services().is_ok_and(|services| services.broker.is_cut_off()),
            });
            return welcome.map(Answer::into_response);
        }
        let services = self.services()?;
        // The overview explains why a node is closed, or does not catch up.
        if call != "overview" && migration::is_needed(&services.broker.image(), &self.config) {
            return Err(Refusal::unavailable(
                "this node has opened no partition, because its data waits for a migration: see the overview",
            ));
        }
        if user.is_some() && call != "overview" && !self.has_caught_up.load(Ordering::Acquire) {
            return Err(Refusal::unavailable(
                "this node can't check your ACLs before it has caught up with its cluster: use another node",
            ));
        }
        let viewer = Arc::new(Viewer::new(services, user.unwrap_or_default(), from));
        let mut long = match question::is_short(body) {
            true => None,
            false => Some(self.long_questions.take_after(viewer.name(), async {}).await),
        };
        let body = question::receive(body, question::max_bytes(call)).await?;
        let Some(queue) = self.queue(call, &body)? else {
            viewer.wait_for_quota().await;
            return self.show(call, &viewer, &body).await.map(Answer::into_response);
        };
        // Otherwise long searches would make the long list of another user wait.
        long.iter_mut().for_each(Turn::keep_place);
        let turn = queue.take(&viewer).await;
        Ok(self.show(call, &viewer, &body).await?.send_in(turn, &self.env))
    }

    /// Where a question waits, if clients decide what it costs: by their records, or by their groups.
    fn queue(&self, call: &str, body: &[u8]) -> Result<Option<&Turns>, Refusal> {
        Ok(match call {
            "messages" => Some(&self.readers.to_show(&read(body)?).turns),
            "produce" if read::<writing::NewMessage>(body)?.has_schema() => {
                Some(&self.readers.searches.turns)
            }
            "export" | "republish" => Some(&self.readers.searches.turns),
            "subject" | "subjects" => Some(&self.schema_pages),
            "consumers" | "groups" | "group" | "preview-reset" | "reset-offsets" => Some(&self.group_surveys),
            _ => None,
        })
    }

    async fn show(&self, call: &str, viewer: &Arc<Viewer>, body: &[u8]) -> Result<Answer, Refusal> {
        match call {
            "overview" => Answer::of(&overview::show(self, viewer).await?),
            "history" => Answer::of(&history::show(viewer, &read(body)?).await?),
            "recovery" => Answer::of(&recovery::show(viewer, &read(body)?).await),
            "disks" => Answer::of(&topics::disks(viewer, read(body)?).await?),
            "topics" => Answer::of(&topics::list(viewer, &read(body)?).await),
            "topic" => Answer::of(&topics::show(viewer, &read(body)?).await?),
            "consumers" => Answer::of(&groups::consumers(viewer, &read(body)?).await?),
            "messages" => messages::show(&self.readers, viewer, &read(body)?).await,
            "export" => messages::export(&self.readers, viewer, &read(body)?).await,
            "groups" => Answer::of(&groups::list(viewer, &read(body)?).await),
            "group" => Answer::of(&groups::show(viewer, &read(body)?).await?),
            "subjects" => Answer::of(&subjects::list(viewer, &read(body)?).await?),
            "subject" => Answer::of(&subjects::show(viewer, &read(body)?).await?),
            "schema-defaults" => Answer::of(&subjects::defaults(viewer).await?),
            "settings" => Answer::of(&configs::show(viewer, read(body)?).await?),
            "quotas" => Answer::of(&quotas::list(viewer, &read(body)?)?),
            "users" => Answer::of(&access::users(viewer, &read(body)?)?),
            "acls" => Answer::of(&access::acls(viewer, &read(body)?)?),
            // The futures of changes would make that of every question large.
            _ => Box::pin(self.change(call, viewer, body)).await,
        }
    }

    async fn change(&self, call: &str, viewer: &Viewer, body: &[u8]) -> Result<Answer, Refusal> {
        match call {
            "create-topic" => Answer::of(&changes::create_topic(viewer, read(body)?).await?),
            "empty-topic" => Answer::of(&changes::empty_topic(viewer, &read(body)?).await?),
            "alter-topic" | "alter-settings" => Answer::of(&configs::alter(viewer, read(body)?).await?),
            "add-partitions" => Answer::of(&changes::add_partitions(viewer, &read(body)?).await?),
            "delete-topic" => Answer::of(&changes::delete_topic(viewer, &read(body)?).await?),
            "produce" => Answer::of(&writing::produce(&self.readers, viewer, read(body)?).await?),
            "republish" => Answer::of(&writing::republish(&self.readers, viewer, &read(body)?).await?),
            "preview-reset" => Answer::of(&resets::preview(viewer, &read(body)?).await?),
            "reset-offsets" => Answer::of(&resets::reset(viewer, &read(body)?).await?),
            "delete-group" => Answer::of(&resets::delete_group(viewer, read(body)?).await?),
            "set-user" => Answer::of(&access::set_user(viewer, read(body)?).await?),
            "delete-user" => Answer::of(&access::delete_user(viewer, &read(body)?).await?),
            "create-acl" => Answer::of(&access::create_acl(viewer, read(body)?).await?),
            "delete-acl" => Answer::of(&access::delete_acl(viewer, read(body)?).await?),
            "set-quota" => Answer::of(&quotas::alter(viewer, read(body)?).await?),
            "check-schema" => Answer::of(&subject_changes::check(viewer, &read(body)?).await?),
            "register-schema" => Answer::of(&subject_changes::register(viewer, &read(body)?).await?),
            "delete-schema" => Answer::of(&subject_changes::delete(viewer, &read(body)?).await?),
            "set-compatibility" => {
                Answer::of(&subject_changes::set_compatibility(viewer, &read(body)?).await?)
            }
            _ => Err(Refusal::unknown(format!("there is no question {call:?}"))),
        }
    }
}
