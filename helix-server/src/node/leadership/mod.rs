//! Announces leaderships, hands them over, and returns them to preferred leaders.

pub(super) mod announcements;
pub(super) mod hand_over;
pub(super) mod leader_return;
