//! Describes a group of either protocol. librdkafka has this call, but the crate does not wrap it.

use std::ffi::{CStr, CString, c_char};
use std::ptr;

use rdkafka::bindings as c;
use rdkafka::client::Client;

use crate::harness::{DEADLINE, Result, expect};

pub struct Description {
    pub kind: String,
    pub state: String,
    pub members: usize,
}

pub fn group(client: &Client, group: &str) -> Result<Description> {
    let name = CString::new(group)?;
    let timeout_ms = DEADLINE.as_millis().try_into()?;
    // SAFETY: the client and the name outlive the call. The event and the queue are destroyed after their
    // last use.
    unsafe {
        let queue = c::rd_kafka_queue_new(client.native_ptr());
        c::rd_kafka_DescribeConsumerGroups(client.native_ptr(), &mut name.as_ptr(), 1, ptr::null(), queue);
        let event = c::rd_kafka_queue_poll(queue, timeout_ms);
        c::rd_kafka_queue_destroy(queue);
        expect(!event.is_null(), format!("waited {DEADLINE:?} for the description of {group}"))?;
        let description = read(event);
        c::rd_kafka_event_destroy(event);
        description
    }
}

/// # Safety
/// `event` is the result of describing one group.
unsafe fn read(event: *mut c::rd_kafka_event_t) -> Result<Description> {
    // SAFETY: without an error the event has one group. All strings live at least as long as the event.
    unsafe {
        let text = |text: *const c_char| CStr::from_ptr(text).to_string_lossy().into_owned();
        if c::rd_kafka_event_error(event) != c::rd_kafka_resp_err_t::RD_KAFKA_RESP_ERR_NO_ERROR {
            return Err(text(c::rd_kafka_event_error_string(event)).into());
        }
        let group = *c::rd_kafka_DescribeConsumerGroups_result_groups(event, &mut 0);
        let error = c::rd_kafka_ConsumerGroupDescription_error(group);
        if !error.is_null() {
            return Err(text(c::rd_kafka_error_string(error)).into());
        }
        let kind = c::rd_kafka_ConsumerGroupDescription_type(group);
        let state = c::rd_kafka_ConsumerGroupDescription_state(group);
        Ok(Description {
            kind: text(c::rd_kafka_consumer_group_type_name(kind)),
            state: text(c::rd_kafka_consumer_group_state_name(state)),
            members: c::rd_kafka_ConsumerGroupDescription_member_count(group),
        })
    }
}
