//! The registry without a node, for the fuzzer and for comparisons with other libraries.

use helix_platform::config::BrokerConfig;
use helix_platform::cpu_time::CpuDeadline;
use helix_platform::security::acl::Operation;
use helix_schemas::rest::{RestRequest, RestResponse};

use super::adoption::survey;
use super::question::{Parsed, Question, Rights};
use super::routes::{MAX_CPU_TIME, decide};
use super::state::State;
use crate::coordinator::machine::LogRecord;

/// A registry in memory, open to everyone.
#[derive(Debug, Default)]
pub struct LocalRegistry {
    pub(super) state: State,
    pub(super) log: Vec<LogRecord>,
    pub(super) time_limit: Option<std::time::Duration>,
}

struct Everything;

impl Rights for Everything {
    fn has(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }

    fn demand(&self, _: Operation, _: Option<&str>) -> bool {
        true
    }
}

impl LocalRegistry {
    /// Adds a record of another registry. Returns how many problems `adopt` would name.
    pub fn adopt(&mut self, key: &[u8], value: Option<&[u8]>) -> usize {
        self.append(vec![LogRecord { key: key.to_vec().into(), value: value.map(|it| it.to_vec().into()) }]);
        survey(&self.state).problems.len()
    }

    pub(super) fn append(&mut self, records: Vec<LogRecord>) {
        records.iter().for_each(|it| self.state.replay(it));
        self.log.extend(records);
    }

    /// The status and body of the response.
    pub fn ask(&mut self, method: &str, path: &str, body: &str) -> (u16, String) {
        let RestResponse { status, body } = self.ask_with(&Everything, RestRequest::new(method, path, body));
        (status, body)
    }

    pub(super) fn ask_with(&mut self, rights: &dyn Rights, request: RestRequest) -> RestResponse {
        let limit = BrokerConfig::default().registry_limit();
        let decided = Parsed::new(request).and_then(|request| {
            decide(&Question::new(
                &request,
                &self.state,
                rights,
                limit,
                CpuDeadline::after(self.time_limit.unwrap_or(MAX_CPU_TIME)),
            ))
        });
        decided.map_or_else(RestResponse::from, |decision| {
            let unreadable = self.state.unreadable;
            self.append(decision.records);
            assert_eq!(self.state.unreadable, unreadable, "it can read its own records");
            decision.response
        })
    }
}
