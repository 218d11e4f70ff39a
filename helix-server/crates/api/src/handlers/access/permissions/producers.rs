//! Rights of producers, except those of Produce itself.

use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError::{ClusterAuthorizationFailed, TransactionalIdAuthorizationFailed};
use kafka_protocol::messages::{InitProducerIdRequest, InitProducerIdResponse, ProducerId};

use super::super::rights::Rights;
use super::{Checked, Restricted};

impl Restricted for InitProducerIdRequest {
    type Response = InitProducerIdResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let (allowed, error) = match &self.transactional_id {
            Some(id) => (
                rights.may(Operation::Write, ResourceKind::TransactionalId, id),
                TransactionalIdAuthorizationFailed,
            ),
            None => (rights.idempotent_write(), ClusterAuthorizationFailed),
        };
        Checked::refused_unless(allowed, || {
            InitProducerIdResponse::default()
                .with_error_code(error.code())
                .with_producer_id(ProducerId(-1))
                .with_producer_epoch(-1)
        })
    }
}
