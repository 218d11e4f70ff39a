"""Finding and reading messages."""

import json
import re
import struct

from batches import Writer, avro, batch, repeating
from cluster import SLOW_SCHEMA_ID
from playwright.sync_api import Route, expect
from user import User

MARKUP = "<b id=injected>bold</b>"


def find_a_message(user: User) -> None:
    for number in range(40):
        value = json.dumps({"order": 1000 + number, "item": ["tea", "bread", "honey"][number % 3]})
        message = {"topic": "orders", "key": f"customer-{number % 7}", "value": value}
        user.cluster.ask("produce", message | {"headers": {"trace": f"A-{number}"}})
    user.cluster.ask("produce", {"topic": "orders", "key": "x", "value": MARKUP})
    user.go("#/topics/orders")
    user.link("Messages").click()
    rows = user.page.locator("#messages tbody tr")
    expect(rows).to_have_count(41)
    expect(rows.first).to_contain_text(MARKUP)
    expect(user.page.locator("#injected")).to_have_count(0)
    for scope, text, found in [
        ("Anywhere", "HONEY", 13),
        ("Header", "trace=A-1", 1),
        ("Key", "customer-1", 6),
    ]:
        user.search(text, scope)
        expect(rows).to_have_count(found)
    user.search("item", "JSON field")
    user.see("like this: customer.id=42")
    expect(user.button("Keep searching")).to_have_count(0)
    user.search("item=honey", "JSON field")
    user.page.reload()
    user.see("13 matches in the whole topic (41 messages)")
    rows.locator("summary").nth(1).click()
    expect(rows.nth(1).locator("dd")).to_have_text("A-35")
    user.keep("messages", 750)
    with user.page.expect_download() as download:
        user.button("Export").click()
    lines = [json.loads(line) for line in download.value.path().read_text().splitlines()]
    assert sorted(json.loads(line["value"])["order"] for line in lines) == list(range(1002, 1040, 3))


def see_every_digit_and_character(user: User) -> None:
    key, value = "k" * 3000 + "end", '{"a":123456789012.123456789,"b":10.50,"c":"x, {y}"}'
    user.cluster.ask("create-topic", {"topic": "exact", "partitions": 1})
    user.cluster.ask("produce", {"topic": "exact", "key": key, "value": value, "headers": {"h": "v" * 500}})
    user.go("#/topics/exact/messages")
    user.page.locator("summary").click()
    shown = user.page.locator("pre")
    assert shown.last.inner_text() == '{\n  "a": 123456789012.123456789,\n  "b": 10.50,\n  "c": "x, {y}"\n}'
    expect(user.page.locator("dd")).to_have_text("v" * 500)
    user.link("Show the whole message").click()
    expect(shown.first).to_have_text(key)


def publish_a_binary_message_again(user: User) -> None:
    Writer(user.cluster, "exact").write(0, batch([(b"\xff\x00\x01", b"\xfe\r\n")]))
    user.go("#/topics/exact/messages/0/1")
    user.button("Publish again").click()
    user.button("Publish").click()
    user.link("offset 2 of exact-0").click()
    user.see("Offset 2 of exact-0", "h1")
    expect(user.page.locator("pre")).to_have_text(["ff 00 01", "fe 0d 0a"])


def see_the_newest_of_many_partitions(user: User) -> None:
    writer, old = Writer(user.cluster, "wide", 100), batch([(b"old", b"old")] * 3)
    for partition in range(100):
        writer.write(partition, old)
    for number in range(40):
        writer.write(17, batch([(b"hot", f"new {number}".encode())]))
    user.go("#/topics/wide/messages")
    values = user.page.locator("#messages summary")
    first_page = [f"new {number}" for number in reversed(range(40))] + ["old"] * 10
    expect(values).to_have_text(first_page)
    user.button("Older").click()
    user.see("Not shown: 240 older and 50 newer")
    user.button("Newer").click()
    expect(values).to_have_text(first_page)


def search_a_whole_topic_and_stop(user: User) -> None:
    writer = Writer(user.cluster, "many", 6)
    writer.write(4, batch([(b"needle", b"the oldest")] + [(b"hay", b"v")] * 1999))
    hay = batch([(b"hay", b"v")] * 1000)
    for number in range(198):
        writer.write(number % 6, hay)
    user.go("#/topics/many/messages")
    user.see("50 messages")
    held: list[Route] = []
    user.page.route("**/api/messages", lambda route: held.append(route))
    user.search("needle")
    expect(user.page.get_by_role("progressbar")).to_be_visible()
    user.button("Stop").click()
    user.see("Stopped.", "#status")
    user.page.unroute("**/api/messages")
    user.button("Keep searching").click()
    user.see("1 match in the whole topic (200,000 messages)")
    user.see("the oldest", "#messages")


def follow_and_be_told_of_skipped_messages(user: User) -> None:
    writer, flood = Writer(user.cluster, "live", 1), batch([(b"k", b"flood")] * 200)
    user.go("#/topics/live/messages")
    user.field("Follow new messages").check()
    user.button("Publish a message").click()
    user.dialog().get_by_label("Value", exact=True).fill("just written")
    user.button("Publish").click()
    user.see("just written", "#messages")
    with repeating(0.1, lambda: writer.write(0, flood)):
        user.see(re.compile(r"faster than the page can show them: [\d,]+ skipped"))
    writer.write(0, batch([(b"k", b"the last one")]))
    expect(user.page.locator("#messages summary").first).to_have_text("the last one")


def task_find_one_key_among_a_million_avro_records(user: User) -> None:
    writer = Writer(user.cluster, "avro", 4)
    hay = [(f"order-{number}".encode(), avro(number, "tea")) for number in range(5000)]
    writer.write(2, batch([(b"order-lost", avro(2**60 + 1, "honey")), *hay[1:]]))
    prebuilt = batch(hay)
    for number in range(199):
        writer.write(number % 4, prebuilt)
    user.begin_task()
    user.click(user.link("Topics"))
    user.click(user.link("Search avro"))
    user.click(user.page.get_by_role("radio", name="Key"))
    user.page.keyboard.type("order-lost\n")
    user.see("1 match in the whole topic (1,000,000 messages)")
    expect(user.page.locator("#messages summary")).to_have_text('{"id":1152921504606846977,"item":"honey"}')


def read_with_a_slow_registry(user: User) -> None:
    values = [avro(1, "unknown", 99), avro(2, "late", SLOW_SCHEMA_ID), avro(3, "known")]
    Writer(user.cluster, "schemas", 1).write(0, batch((b"k", value) for value in values))
    user.go("#/topics/schemas/messages")
    shown = user.page.locator("#messages summary")
    expect(shown).to_contain_text(['"item":"known"', f"schema {SLOW_SCHEMA_ID}: 00", "schema 99: 00"])
    user.cluster.registry.is_quick.set()
    user.search("id=3", "JSON field")
    expect(shown).to_have_text(['{"id":3,"item":"known"}'])
    user.see("couldn't be searched in full", "#status")


def combine_conditions(user: User) -> None:
    user.go("#/topics/orders/messages?search=honey")
    user.button("Add a condition").click()
    user.field("Scope 2").select_option("Key")
    user.field("Condition 2").fill("customer-1")
    user.button("Limit the time").click()
    user.field("Not before").fill("2020-01-01T00:00")
    user.button("Search").click()
    user.page.reload()
    user.see("2 matches in this range of time")
    expect(user.page.locator("td.time").first).to_have_text(re.compile(r"^[\d-]+T[\d:.]+[+-]\d\d:\d\d$"))
    user.button("Remove").click()
    user.see("13 matches")


def choose_decoders(user: User) -> None:
    record = ("pay \u202e0001$ \x1b[0m".encode(), struct.pack(">d", 10.5))
    Writer(user.cluster, "numbers", 1).write(0, batch([record]))
    user.go("#/topics/numbers/messages")
    expect(user.page.locator("td.key")).to_have_text(r"pay \u202e0001$ \x1b[0m")
    expect(user.page.locator("summary")).to_have_text("guess: 4622100592565682176")
    user.field("Read values as").select_option("Double")
    expect(user.page.locator("summary")).to_have_text("10.5")
    user.link("0").click()
    expect(user.page.locator("#message pre").last).to_have_text("10.5")
    user.field("Read values as").select_option("UUID")
    user.see("Not decoded: it is no UUID.")


def publish_with_a_schema(user: User) -> None:
    user.go("#/topics/numbers/messages")
    user.button("Publish a message").click()
    user.dialog().locator("summary").click()
    user.field("Subject for the value").fill("order")
    for value, seen in [('{"id": 5}', "`item` is missing"), ('{"item": "", "id": 5}', '{"id":5,"item":""}')]:
        user.dialog().get_by_role("textbox", name="Value", exact=True).fill(value)
        user.button("Publish").click()
        user.see(seen)
