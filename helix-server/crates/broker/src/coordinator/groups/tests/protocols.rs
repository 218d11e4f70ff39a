//! The choice of a group's protocol.

use super::*;

fn supporting(member: &str, names: &[&str]) -> JoinGroup {
    let protocol = |name: &&str| Protocol { name: (*name).to_owned(), metadata: Bytes::new() };
    JoinGroup { protocols: names.iter().map(protocol).collect(), ..joining("a", member) }
}

/// Whether a client that supports only this protocol could join.
fn could_join(world: &mut World, name: &str) -> bool {
    world
        .groups
        .with(GROUP, |_, group| group.classic.supports("consumer", &supporting("", &[name]).protocols))
        .unwrap()
}

#[test]
fn a_group_accepts_the_protocols_that_all_members_support() {
    let mut world = World::new();
    // "new" is listed twice, but must count once.
    let first = world.join(supporting("", &["old", "new", "new"]));
    let second = world.join(supporting("", &["old"]));
    world.wait_ms(6000);
    let (first, second) = (first.joined(), second.joined());
    assert_eq!((could_join(&mut world, "old"), could_join(&mut world, "new")), (true, false));
    let mut both = [first.clone(), second.clone()];
    both.sort_by_key(|one| one.leader != one.member);
    world.assign(&both);
    world.join(supporting(&second.member, &["old", "new"]));
    assert!(could_join(&mut world, "new"), "both support it now");
    world.join(supporting(&first.member, &["new"]));
    assert_eq!((could_join(&mut world, "old"), could_join(&mut world, "new")), (false, true));
    assert_eq!(world.leave(&first.member, None), None);
    assert!(could_join(&mut world, "old"), "the member without it has left");
}

#[test]
fn a_restored_group_keeps_its_protocol() {
    let mut world = World::new();
    world.stable(2);
    world.fail_over();
    assert_eq!((could_join(&mut world, "range"), could_join(&mut world, "roundrobin")), (true, false));
}

#[test]
fn a_member_with_too_many_protocols_is_refused() {
    let mut world = World::new();
    let names: Vec<String> = (0..1001).map(|number| number.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let refused = world.join(supporting("", &names)).refused();
    assert_eq!(refused.error, GroupError::TooManyProtocols { limit: 1000 });
    world.join(supporting("", &names[1..]));
    world.wait_ms(3000);
    assert_eq!(world.state(), Some("CompletingRebalance"));
}
