"""Changes, and the steps that keep them from being careless."""

from playwright.sync_api import expect
from user import User


def create_a_topic(user: User) -> None:
    user.go("")
    user.link("Topics").click()
    user.button("Create a topic").click()
    user.field("Name").fill("no spaces")
    user.button("Create").click()
    expect(user.dialog().get_by_role("alert")).to_be_visible()
    user.field("Name").fill("orders")
    user.button("Create").click()
    expect(user.link("orders")).to_be_visible()
    expect(user.page.get_by_role("dialog")).to_have_count(0)


def reset_offsets_only_after_a_preview(user: User) -> None:
    user.cluster.ask("reset-offsets", {"group": "shop", "topic": "orders", "to": "oldest"})
    user.go("#/groups/shop")
    user.button("Reset offsets").click()
    user.page.keyboard.press("Enter")
    expect(user.page.locator("select:invalid")).to_have_count(1)
    user.field("Continue from").select_option("The end")
    user.field("Topic").press("Enter")
    expect(user.dialog()).to_contain_text("shop will skip 41 messages")
    user.page.keyboard.press("Enter")
    expect(user.page.locator("dialog")).to_have_count(1)
    assert user.cluster.ask("group", {"group": "shop"})["lag"] == 41, "Enter has skipped messages"
    user.button("Preview").click()
    expect(user.dialog()).to_contain_text("shop will skip 41 messages")
    user.cluster.ask("produce", {"topic": "orders", "value": "after the preview"})
    user.button("Reset").click()
    user.see("partitions were reset.")
    expect(user.page.locator(".facts dd").first).to_have_text("1")
    user.link("Events").click()
    expect(user.row("events", "consumer group: shop; topic: orders")).to_have_count(2)
    assert user.cluster.log(1).count('offsets of a consumer group reset consumer_group="shop"') == 2


def delete_groups_without_members(user: User) -> None:
    user.go("#/groups/billing")
    user.button("Delete group").click()
    user.button("Delete").click()
    expect(user.dialog()).to_contain_text("stop its consumers first")
    user.go("#/groups/shop")
    user.button("Delete group").click()
    expect(user.dialog()).to_contain_text("with its offsets in orders")
    user.button("Delete").click()
    expect(user.link("billing")).to_be_visible()
    expect(user.link("shop")).to_have_count(0)


def change_and_delete_a_topic(user: User) -> None:
    user.go("#/topics/exact")
    user.button("Change a setting").click()
    user.field("New value").fill("3 fortnights")
    user.button("Preview").click()
    expect(user.dialog().get_by_role("alert")).to_be_visible()
    user.field("New value").fill("2d")
    user.button("Preview").click()
    expect(user.dialog()).to_contain_text("to 2d (172800000 ms)")
    user.button("Change").click()
    expect(user.row("configuration", "retention.ms")).to_contain_text("2d")
    user.button("Add partitions").click()
    user.field("New total").fill("4")
    user.button("Preview").click()
    user.button("Add").click()
    expect(user.page.locator("#partitions tbody tr")).to_have_count(4)
    user.button("Delete topic").click()
    for name, answer in [("other", "The name doesn't match"), ("exact", "Deleted topic exact")]:
        user.field("Type the topic's name").fill(name)
        user.button("Delete").click()
        user.see(answer)


def leave_internal_topics_alone(user: User) -> None:
    user.go("#/topics/__consumer_offsets")
    user.see("The console doesn't change internal topics")
    expect(user.page.get_by_role("button", name="Delete topic")).to_have_count(0)


def add_and_delete_a_user(user: User) -> None:
    user.go("#/access")
    user.button("Add a user").click()
    for label, text in [("Name", "app"), ("Password", "secret"), ("Repeat the password", "secret")]:
        user.field(label).fill(text)
    user.button("Save").click()
    user.see("Added user app.")
    user.row("users", "app").get_by_role("button", name="Delete").click()
    user.button("Delete").click()
    user.see("The cluster stores no users")
    user.see("ACLs have no effect")
