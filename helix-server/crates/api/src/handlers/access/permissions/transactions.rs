//! Rights for transactions, except those of InitProducerId and Produce.

use helix_platform::security::acl::{Operation, ResourceKind};
use kafka_protocol::ResponseError::{
    ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    TransactionalIdAuthorizationFailed,
};
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse,
    DescribeTransactionsRequest, DescribeTransactionsResponse, EndTxnRequest, EndTxnResponse,
    ListTransactionsRequest, ListTransactionsResponse, TxnOffsetCommitRequest, TxnOffsetCommitResponse,
    WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::super::rights::Rights;
use super::{Checked, Restricted, is_unknown_id, take};
use crate::handlers::request::topic_ids::TXN_OFFSETS_BY_ID_FROM;
use crate::handlers::steering::divisible::Divisible;
use crate::handlers::transactions::{add_partitions_to_txn, txn_offset_commit};

fn may_write(rights: &Rights, id: &str) -> bool {
    rights.may(Operation::Write, ResourceKind::TransactionalId, id)
}

/// The error code if the client may not commit offsets of this group in this transaction.
fn offsets_denied(rights: &Rights, id: &str, group: &str) -> Option<i16> {
    if !may_write(rights, id) {
        return Some(TransactionalIdAuthorizationFailed.code());
    }
    (!rights.group(Operation::Read, group)).then_some(GroupAuthorizationFailed.code())
}

impl Restricted for AddPartitionsToTxnRequest {
    type Response = AddPartitionsToTxnResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        if !may_write(rights, &self.v3_and_below_transactional_id) {
            return Checked::Refused(add_partitions_to_txn::response(self, |_| {
                |_| TransactionalIdAuthorizationFailed.code()
            }));
        }
        let is_allowed =
            self.v3_and_below_topics.iter().all(|topic| rights.topic(Operation::Write, &topic.name));
        let may_write = |topic: &str| rights.sees(Operation::Write, ResourceKind::Topic, topic);
        Checked::refused_unless(is_allowed, || {
            add_partitions_to_txn::not_added(&rights.image, self, may_write)
        })
    }
}

impl Restricted for AddOffsetsToTxnRequest {
    type Response = AddOffsetsToTxnResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = offsets_denied(rights, &self.transactional_id, &self.group_id);
        denied.map_or(Checked::ALLOWED, |code| {
            Checked::Refused(AddOffsetsToTxnResponse::default().with_error_code(code))
        })
    }
}

impl Restricted for TxnOffsetCommitRequest {
    type Response = TxnOffsetCommitResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        if let Some(code) = offsets_denied(rights, &self.transactional_id, &self.group_id) {
            return Checked::Refused(txn_offset_commit::response(self, |_, _| code));
        }
        let denied = take(&mut self.topics, |topic| {
            is_unknown_id(&topic.name, version >= TXN_OFFSETS_BY_ID_FROM)
                || rights.topic(Operation::Read, &topic.name)
        });
        Checked::with(denied, |response: &mut Self::Response, denied| {
            let denied = Self::default().with_topics(denied);
            response
                .topics
                .extend(txn_offset_commit::response(&denied, |_, _| TopicAuthorizationFailed.code()).topics);
        })
    }
}

impl Restricted for EndTxnRequest {
    type Response = EndTxnResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(may_write(rights, &self.transactional_id), || {
            EndTxnResponse::default().with_error_code(TransactionalIdAuthorizationFailed.code())
        })
    }
}

impl Restricted for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let is_allowed = rights.has_on_cluster(Operation::ClusterAction) || rights.cluster(Operation::Alter);
        Checked::refused_unless(is_allowed, || self.failed(ClusterAuthorizationFailed.code()))
    }
}

impl Restricted for DescribeTransactionsRequest {
    type Response = DescribeTransactionsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let denied = take(&mut self.transactional_ids, |id| {
            rights.may(Operation::Describe, ResourceKind::TransactionalId, id)
        });
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            for state in &mut response.transaction_states {
                state.topics.retain(|one| rights.sees(Operation::Describe, ResourceKind::Topic, &one.topic));
            }
            response.transaction_states.extend(denied.into_iter().map(|id| {
                let denied = TransactionState::default().with_transactional_id(id);
                denied.with_error_code(TransactionalIdAuthorizationFailed.code())
            }));
        })
    }
}

impl Restricted for ListTransactionsRequest {
    type Response = ListTransactionsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            let kind = ResourceKind::TransactionalId;
            response
                .transaction_states
                .retain(|one| rights.sees(Operation::Describe, kind, &one.transactional_id));
        })
    }
}
