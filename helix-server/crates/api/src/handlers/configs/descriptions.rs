//! The response to DescribeConfigs. Each result is encoded as soon as it is built, and then takes a fifth of
//! the memory.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::protocol::Encodable;

use crate::handlers::context::Context;
use crate::handlers::request::{Outcome, Reply};
use crate::handlers::response::writer::Writer;

const FLEXIBLE_FROM: i16 = 4;

/// An encoded result, or why it has no encoding in this version.
pub(super) type Encoded = Result<Bytes, String>;

pub(crate) struct Descriptions {
    version: i16,
    pub(super) encoded: Vec<Encoded>,
    /// The results for resources that the client may not describe. They come last.
    pub(crate) denied: Vec<DescribeConfigsResult>,
}

impl Descriptions {
    pub(super) const fn new(version: i16) -> Self {
        Self { version, encoded: Vec::new(), denied: Vec::new() }
    }

    /// The chunks of the response's body.
    fn into_chunks(self) -> Result<Vec<Bytes>, String> {
        let Self { version, encoded, denied } = self;
        let mut head = Writer::new(version >= FLEXIBLE_FROM);
        head.buffer.put_i32(0); // the throttle time
        head.array_len(encoded.len() + denied.len());
        let mut end = Writer::new(version >= FLEXIBLE_FROM);
        end.no_tags();
        let mut chunks = head.finish();
        for result in encoded.into_iter().chain(denied.iter().map(|it| encode_result(it, version))) {
            chunks.push(result?);
        }
        chunks.extend(end.finish());
        Ok(chunks)
    }
}

pub(super) fn encode_result(result: &DescribeConfigsResult, version: i16) -> Encoded {
    let mut out = BytesMut::with_capacity(result.compute_size(version).map_err(|error| error.to_string())?);
    result.encode(&mut out, version).map_err(|error| error.to_string())?;
    Ok(out.freeze())
}

/// With [`encode`], this is a codec for the table of APIs.
pub(crate) const fn prepare(_: &mut Context, _: &mut DescribeConfigsRequest) {}

pub(crate) fn encode(reply: Reply, descriptions: Descriptions, _: &Context) -> Outcome {
    match descriptions.into_chunks() {
        Ok(chunks) => reply.chunks(chunks, None),
        Err(error) => reply.unencodable(&error),
    }
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::DescribeConfigsResponse;

    use super::*;

    #[test]
    fn the_chunks_are_those_of_a_whole_response() {
        let [allowed, denied] = [0, 29].map(|code| DescribeConfigsResult::default().with_error_code(code));
        for version in 1..=4 {
            let descriptions = Descriptions {
                version,
                encoded: vec![encode_result(&allowed, version)],
                denied: vec![denied.clone()],
            };
            let whole =
                DescribeConfigsResponse::default().with_results(vec![allowed.clone(), denied.clone()]);
            let mut expected = BytesMut::new();
            whole.encode(&mut expected, version).unwrap();
            assert_eq!(descriptions.into_chunks().unwrap().concat(), expected.to_vec());
        }
    }
}
