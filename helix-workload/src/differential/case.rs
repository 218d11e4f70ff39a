//! A case of the script: a request, the conditions for its response, and the values to save from it.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Request};

use super::topic_ids;
use super::value::Value;
use super::variables::{MissingVariable, Variables};
use crate::wire;

/// The client id of all requests; member ids start with it.
const CLIENT_ID: &str = "differential";
/// The connection of cases that name none.
const MAIN: &str = "main";

/// What a case sends and receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exchange {
    /// Sends a request and receives the response.
    Call,
    /// Only sends a request; a later case receives the response.
    SendOnly,
    /// Receives the response to an earlier request.
    ReceiveOnly,
    /// Sends a request that has no response, and checks whether the connection is still open.
    NoResponse,
}

type Encode = Box<dyn Fn(&Variables, &mut BytesMut) -> Result<(), RequestError>>;
/// Decodes the body of a response in a version.
type Decode = fn(&mut Bytes, i16) -> Result<Value, String>;

/// A request could not be sent.
#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error(transparent)]
    MissingVariable(#[from] MissingVariable),
    #[error("the request can't be encoded: {0}")]
    Encode(String),
    #[error("the request can't be sent: {0}")]
    Io(#[from] io::Error),
}

/// A case of the script.
pub(super) struct Case {
    pub(super) name: String,
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) exchange: Exchange,
    pub(super) connection: String,
    /// The names of values to save, and their paths in the response.
    pub(super) saved: Vec<(String, String)>,
    /// The request is repeated until the response has these values at these paths.
    pub(super) until: Vec<(String, String)>,
    /// The request is repeated while the response has one of these values at its path.
    pub(super) passing: Vec<(String, String)>,
    /// The address of this machine from which a new connection sends only this request.
    pub(super) source: Option<IpAddr>,
    /// How long to wait before the request.
    pub(super) pause: Duration,
    encode: Encode,
    decode: Decode,
    response_version: i16,
}

impl fmt::Debug for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} v{} {:?}", self.api, self.version, self.name)
    }
}

impl Case {
    fn new<R: Request>(name: &str, version: i16, exchange: Exchange, encode: Encode) -> Self
    where
        R::Response: fmt::Debug,
    {
        Self {
            name: name.to_owned(),
            api: ApiKey::try_from(R::KEY).expect("every request of the library has a known API key"),
            version,
            exchange,
            connection: MAIN.to_owned(),
            saved: Vec::new(),
            until: Vec::new(),
            passing: Vec::new(),
            source: None,
            pause: Duration::ZERO,
            encode,
            decode: decode_body::<R::Response>,
            response_version: version,
        }
    }

    /// Uses another connection than the default one.
    pub(super) fn on(mut self, connection: &str) -> Self {
        connection.clone_into(&mut self.connection);
        self
    }

    /// Saves the value at a path of the response, if it exists.
    pub(super) fn save(mut self, name: &str, path: &str) -> Self {
        self.saved.push((name.to_owned(), path.to_owned()));
        self
    }

    /// Repeats the request until the response has this value at this path.
    pub(super) fn until(mut self, path: &str, value: &str) -> Self {
        self.until.push((path.to_owned(), value.to_owned()));
        self
    }

    /// Repeats the request while the response has this value at this path.
    pub(super) fn repeat_while(mut self, path: &str, value: &str) -> Self {
        self.passing.push((path.to_owned(), value.to_owned()));
        self
    }

    /// Sends the request on a new connection from this address, and so with its rights.
    pub(super) fn sent_from(mut self, source: IpAddr) -> Self {
        self.source = Some(source);
        self.on("from another address")
    }

    /// Only sends the request: a later [`receive`] on the same connection takes the response.
    pub(super) fn send_only(mut self) -> Self {
        self.exchange = Exchange::SendOnly;
        self
    }

    /// Expects no response.
    pub(super) fn without_response(mut self) -> Self {
        self.exchange = Exchange::NoResponse;
        self
    }

    /// Decodes the response in another version than the request's.
    pub(super) fn response_version(mut self, version: i16) -> Self {
        self.response_version = version;
        self
    }

    /// Waits first, for background work that no response shows.
    pub(super) fn after(self, pause: Duration) -> Self {
        Self { pause, ..self }
    }

    /// Encodes the request.
    pub(super) fn request(&self, vars: &Variables, correlation_id: i32) -> Result<Bytes, RequestError> {
        let mut body = BytesMut::new();
        (self.encode)(vars, &mut body)?;
        let mut framed = wire::framed_as(CLIENT_ID, self.api, self.version, |buffer| {
            buffer.put(body);
            Ok(())
        })?;
        framed[wire::CORRELATION_ID_AT..wire::CORRELATION_ID_AT + 4]
            .copy_from_slice(&correlation_id.to_be_bytes());
        Ok(framed.freeze())
    }

    /// Decodes a response.
    pub(super) fn decode_response(&self, mut bytes: Bytes) -> Result<Value, String> {
        ResponseHeader::decode(&mut bytes, self.api.response_header_version(self.response_version))
            .map_err(|error| format!("can't decode the response header: {error:#}"))?;
        let response = (self.decode)(&mut bytes, self.response_version)?;
        if bytes.is_empty() { Ok(response) } else { Err(format!("{} bytes after the response", bytes.len())) }
    }
}

/// A case that sends a request and receives the response.
pub(super) fn call<R: Request + Clone + 'static>(name: &str, version: i16, request: R) -> Case
where
    R::Response: fmt::Debug,
{
    call_with(name, version, move |_| Ok(request.clone()))
}

/// The same for a request that contains values of earlier responses.
pub(super) fn call_with<R: Request + 'static>(
    name: &str,
    version: i16,
    request: impl Fn(&Variables) -> Result<R, MissingVariable> + 'static,
) -> Case
where
    R::Response: fmt::Debug,
{
    let encode: Encode = Box::new(move |vars, buffer| {
        let mut request = request(vars)?;
        topic_ids::add(&mut request, vars);
        request.encode(buffer, version).map_err(|error| RequestError::Encode(format!("{error:#}")))
    });
    Case::new::<R>(name, version, Exchange::Call, encode)
}

/// The same for a request body that the library would not encode.
pub(super) fn call_bytes<R: Request>(name: &str, version: i16, body: Vec<u8>) -> Case
where
    R::Response: fmt::Debug,
{
    let encode: Encode = Box::new(move |_, buffer| {
        buffer.put(&body[..]);
        Ok(())
    });
    Case::new::<R>(name, version, Exchange::Call, encode)
}

/// A case that receives the response to an earlier request on a connection.
pub(super) fn receive<R: Request>(name: &str, version: i16, connection: &str) -> Case
where
    R::Response: fmt::Debug,
{
    Case::new::<R>(name, version, Exchange::ReceiveOnly, Box::new(|_, _| Ok(()))).on(connection)
}

fn decode_body<T: Decodable + fmt::Debug>(bytes: &mut Bytes, version: i16) -> Result<Value, String> {
    let response =
        T::decode(bytes, version).map_err(|error| format!("can't decode the response: {error:#}"))?;
    Value::from_debug(&format!("{response:?}"))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};
    use kafka_protocol::protocol::Encodable;

    use super::*;

    #[test]
    fn a_response_must_not_have_trailing_bytes() {
        let case = call("case", 4, HeartbeatRequest::default());
        let mut bytes = BytesMut::new();
        bytes.put_i32(0);
        bytes.put_u8(0);
        HeartbeatResponse::default().with_error_code(25).encode(&mut bytes, 4).unwrap();
        let response = case.decode_response(bytes.clone().freeze()).unwrap();
        assert_eq!(response.at("error_code").and_then(Value::number), Some(25));
        bytes.put_u8(0);
        assert_eq!(case.decode_response(bytes.freeze()), Err("1 bytes after the response".into()));
    }

    #[test]
    fn a_request_with_an_unknown_value_is_not_sent() {
        let case =
            call_with("case", 4, |vars| Ok(HeartbeatRequest::default().with_member_id(vars.text("member")?)));
        assert!(matches!(case.request(&Variables::default(), 1), Err(RequestError::MissingVariable(_))));
        let mut vars = Variables::default();
        vars.save("member", Value::Text("member-1".into()));
        let bytes = case.request(&vars, 0x0102_0304).unwrap();
        assert_eq!(bytes[wire::CORRELATION_ID_AT..][..4], [1, 2, 3, 4]);
        assert!(bytes.windows(8).any(|part| part == b"member-1"));
    }
}
