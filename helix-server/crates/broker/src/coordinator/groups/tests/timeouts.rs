//! Extreme timeouts that clients may send.

use super::*;

/// A static member with this rebalance timeout and a dynamic member get assignments. Then the dynamic one
/// leaves.
fn with_absent_static_member(rebalance_timeout_ms: i32) -> (World, Joined) {
    let mut world = World::new();
    let fixed = world.join(JoinGroup { rebalance_timeout_ms, ..static_member("fixed") });
    let other = world.newcomer("other");
    world.wait_ms(6000);
    let (fixed, other) = (fixed.joined(), other.joined());
    let mut both = [fixed.clone(), other.clone()];
    both.sort_by_key(|one| one.leader != one.member);
    world.assign(&both);
    assert_eq!(world.leave(&other.member, None), None);
    (world, fixed)
}

#[test]
fn waiting_for_a_static_member_does_not_busy_loop_whatever_its_timeout() {
    for timeout_ms in [0, -1, i32::MIN] {
        let (mut world, fixed) = with_absent_static_member(timeout_ms);
        let mut wakes = 0;
        let until = world.now.instant + Duration::from_millis(5000);
        while let Some(at) = world.groups.next_deadline().filter(|at| *at <= until) {
            world.set_time(at.max(world.now.instant));
            world.step(|groups, now, effects| groups.expire(now, effects));
            wakes += 1;
            assert!(wakes < 20, "{timeout_ms} ms: it must not wake more than once a second");
        }
        world.set_time(until);
        let again = JoinGroup { member: fixed.member.clone(), ..static_member("fixed") };
        assert_eq!(world.join(again).joined().leader, fixed.member, "{timeout_ms} ms: it can rejoin");
    }
}
