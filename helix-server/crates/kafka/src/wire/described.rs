//! One view of the groups in the responses to DescribeGroups, ConsumerGroupDescribe and ShareGroupDescribe.
//! It only borrows, so a caller can check the size of a group before it copies anything.

use kafka_protocol::messages::{
    consumer_group_describe_response as consumer, describe_groups_response as classic,
    share_group_describe_response as share,
};
use kafka_protocol::protocol::StrBytes;

/// What DescribeGroups says of a group that does not exist, or has the consumer protocol.
pub const DEAD: &str = "Dead";
const CLASSIC: &str = "classic";
const CONSUMER: &str = "consumer";
pub const SHARE: &str = "share";

pub struct Group<'a> {
    pub id: &'a str,
    pub error_code: i16,
    pub error_message: Option<&'a StrBytes>,
    pub state: &'a str,
    pub protocol: &'static str,
    classic: &'a [classic::DescribedGroupMember],
    consumer: &'a [consumer::Member],
    share: &'a [share::Member],
}

pub struct Member<'a> {
    pub id: &'a str,
    pub instance: Option<&'a str>,
    pub client: &'a str,
    pub host: &'a str,
    pub protocol: &'static str,
    pub assigned: Assigned<'a>,
}

/// Partitions by topic.
pub type Topics<'a> = &'a [consumer::TopicPartitions];

pub enum Assigned<'a> {
    /// Any bytes from the group's leader. [`super::consumer`] decodes those of consumers.
    ByLeader(&'a [u8]),
    /// What the member has, and what the broker wants it to have.
    ByBroker { current: Topics<'a>, target: Topics<'a> },
    /// Other members may have the same partitions.
    Shared(&'a [share::TopicPartitions]),
}

impl<'a> Group<'a> {
    pub fn of_classic(group: &'a classic::DescribedGroup) -> Self {
        Self {
            id: &group.group_id,
            error_code: group.error_code,
            error_message: group.error_message.as_ref(),
            state: &group.group_state,
            protocol: CLASSIC,
            classic: &group.members,
            consumer: &[],
            share: &[],
        }
    }

    pub fn of_consumer(group: &'a consumer::DescribedGroup) -> Self {
        Self {
            id: &group.group_id,
            error_code: group.error_code,
            error_message: group.error_message.as_ref(),
            state: &group.group_state,
            protocol: CONSUMER,
            classic: &[],
            consumer: &group.members,
            share: &[],
        }
    }

    pub fn of_share(group: &'a share::DescribedGroup) -> Self {
        Self {
            id: &group.group_id,
            error_code: group.error_code,
            error_message: group.error_message.as_ref(),
            state: &group.group_state,
            protocol: SHARE,
            classic: &[],
            consumer: &[],
            share: &group.members,
        }
    }

    pub fn members(&self) -> impl Iterator<Item = Member<'a>> {
        let classic = self.classic.iter().map(|member| Member {
            id: &member.member_id,
            instance: member.group_instance_id.as_deref(),
            client: &member.client_id,
            host: member.client_host.trim_start_matches('/'),
            protocol: CLASSIC,
            assigned: Assigned::ByLeader(&member.member_assignment),
        });
        let share = self.share.iter().map(|member| Member {
            id: &member.member_id,
            instance: None,
            client: &member.client_id,
            host: member.client_host.trim_start_matches('/'),
            protocol: SHARE,
            assigned: Assigned::Shared(&member.assignment.topic_partitions),
        });
        classic.chain(share).chain(self.consumer.iter().map(|member| Member {
            id: &member.member_id,
            instance: member.instance_id.as_deref(),
            client: &member.client_id,
            host: member.client_host.trim_start_matches('/'),
            protocol: if member.member_type == 0 { CLASSIC } else { CONSUMER },
            assigned: Assigned::ByBroker {
                current: &member.assignment.topic_partitions,
                target: &member.target_assignment.topic_partitions,
            },
        }))
    }
}
