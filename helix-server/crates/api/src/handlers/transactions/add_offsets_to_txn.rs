//! AddOffsetsToTxn (key 25): adds the partition with a group's offsets to a producer's transaction.

use helix_kafka::batch::Producer;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{AddOffsetsToTxnRequest, AddOffsetsToTxnResponse};

use super::add_partitions_to_txn::add;
use crate::handlers::context::Context;

pub(crate) async fn handle(
    context: &mut Context,
    request: AddOffsetsToTxnRequest,
) -> Option<AddOffsetsToTxnResponse> {
    let producer = Producer { id: request.producer_id.0, epoch: request.producer_epoch };
    let code = match context.groups().find_partition(&request.group_id).await {
        Ok(member) => add(context, &request.transactional_id, producer, vec![member]).await?,
        Err(error) => ResponseError::from(error).code(),
    };
    Some(AddOffsetsToTxnResponse::default().with_error_code(code))
}
