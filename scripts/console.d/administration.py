"""Schemas, quotas, settings and emptied topics: with the ACLs that they need, and without."""

import json
import re
from functools import partial

from batches import Writer, batch
from cluster import NODES, Cluster
from playwright.sync_api import Route, expect
from user import User


def record(kind: str) -> str:
    return json.dumps({"type": "record", "name": "Cart", "fields": [{"name": "n", "type": kind}]})


def check_schema(user: User, kind: str) -> None:
    user.dialog().get_by_role("textbox", name="Schema").fill(record(kind))
    user.press("Check")


def add_version(user: User, kind: str) -> None:
    user.go("#/schemas/carts-value")
    user.press("New version")
    check_schema(user, kind)
    user.agree("Register this schema?", "Register")


def set_compatibility(user: User) -> None:
    user.go("#/schemas/carts-value")
    user.press("Set compatibility")
    user.field("Compatibility").select_option("NONE")
    user.press("Save")


def delete_version(user: User) -> None:
    user.go("#/schemas/carts-value")
    user.press("Delete version", "Delete")


def empty(user: User) -> None:
    user.go("#/topics/carts")
    user.press("Empty topic")
    user.field("Type the topic's name").fill("carts")
    user.press("Empty")


def preview_setting(user: User, place: str, name: str, value: str) -> None:
    user.go(place)
    user.press(f"Change {name}")
    user.field("New value").fill(value)
    user.press("Preview")


def preview_quota(user: User, limit: str) -> None:
    user.go("#/quotas")
    user.press("Set a quota")
    for label, text in [("User", "<default>"), ("Client ID", "<b>app</b>"), ("Limit", limit)]:
        user.field(label).fill(text)
    user.press("Preview")


def register_check_and_delete_schemas(user: User) -> None:
    user.cluster.ask("create-topic", {"topic": "carts", "partitions": 6})
    for subject in "carts-eu-value", ":.eu:carts-key":
        user.cluster.ask("register-schema", {"subject": subject, "format": "AVRO", "schema": '"int"'})
    user.go("#/schemas")
    user.field("Filter by name").fill("carts")
    user.page.reload()
    user.press("Register a schema")
    user.dialog().get_by_label("Subject").fill("carts-value")
    check_schema(user, "int")
    user.see("no version to compare it with")
    user.press("Register")
    user.see("The schema is version 1 of carts-value")
    user.go("#/topics/carts")
    expect(user.page.locator("#schemas a")).to_have_text([":.eu:carts-key", "carts-value"])
    user.link("carts-value").click()
    user.press("New version")
    for kind, seen in ("nothing", "nothing"), ("string", "is incompatible"), ("long", "is compatible with"):
        check_schema(user, kind)
        expect(user.dialog()).to_contain_text(seen)
    assert user.cluster.ask("subject", {"subject": "carts-value"})["versions"] == [1]
    set_compatibility(user)
    user.see("Compatibility NONE", "#schema")
    add_version(user, "string")
    user.see("The schema is version 2")
    delete_version(user)
    user.see("This version is deleted")
    user.press("Delete version permanently")
    user.field("Type the subject's name").fill("carts-value")
    user.press("Delete")
    expect(user.page.locator("main option")).to_have_text(["1"])
    user.link("Events").click()
    user.see("version 2 deleted permanently", "#events")


def set_and_delete_quotas(user: User) -> None:
    preview_quota(user, "0")
    user.see("must be a number above 0")
    preview_quota(user, "2MiB")
    user.see("will be 2,097,152 bytes per second")
    assert user.cluster.ask("quotas", {})["total"] == 0
    user.press("Set")
    expect(user.row("quotas", "user <default>, client ID <b>app</b>")).to_contain_text("2MiB/s")
    assert user.cluster.ask("quotas", {})["rows"][0]["entity"]["user"] == "Default"
    user.press("Change")
    user.field("Limit").fill("5000")
    user.press("Preview")
    user.button("Set").dispatch_event("click", {"detail": 2})
    assert user.button("Set").is_enabled(), "the second half of a double click has confirmed"
    user.press("Set")
    user.see("5kB", "#quotas")
    user.press("Delete")
    user.agree("Delete this quota?", "Delete")
    user.see("There are no quotas")
    user.cluster.command("quotas", "set", "--ip", "192.0.2.1", "connection_creation_rate=9")


def change_settings_of_nodes_and_groups(user: User) -> None:
    def change(place: str, name: str, value: str, seen: str) -> None:
        preview_setting(user, place, name, value)
        user.agree("Change this setting?", "Change")
        user.see(name + seen, "#settings")

    name = "log.cleaner.backoff.ms"
    change("#/nodes/1", name, "11s", "11snode")
    change("#/nodes/all", name, "20s", "20sall nodes")
    change("#/nodes/2", name, "12s", "12snode")
    change("#/nodes/1", name, "", "20sall nodes")
    assert "12000" in user.cluster.command("configs", "describe", "--broker", "2")
    user.link("Cluster").click()
    user.link("Settings of node 3").first.click()
    expect(user.row("settings", "/3-b").first).to_contain_text("read-only")
    preview_setting(user, "#/nodes/all", "log.retention.ms", "1")
    user.see("from 7d (set by log.retention.hours) to 1 ms.This can permanently delete messages")
    preview_setting(user, "#/nodes/all", "min.insync.replicas", "4")
    user.see("Keep it below the number of replicas")
    preview_setting(user, "#/nodes/all", "max.connections", "1")
    user.see("A low limit locks clients out")
    preview_setting(user, "#/nodes/2", name, "")
    user.see(f"to the inherited value ({name}=20s)")
    change("#/groups/future/settings", "share.auto.offset.reset", "earliest", "earliestgroup")


def see_tiered_sizes_and_empty_a_topic(user: User) -> None:
    writer, load = Writer(user.cluster, "carts"), batch([(b"k", b"v" * 1000)] * 100)
    for partition in range(6):
        writer.write(partition, load)
    tiering = {"remote.storage.enable": "true", "local.retention.ms": "1s", "segment.ms": "1s"}
    user.cluster.ask("alter-topic", {"topic": "carts", "configs": tiering})
    user.go("#/topics/carts")
    user.see(re.compile(r"replicas\)\d+\sBIn object storage[56]\d\d\sKiB"), ".facts")
    expect(user.page.locator("#partitions td:last-child")).to_have_text([re.compile(r"^9[\d.]+\sKiB")] * 6)
    user.go("#/topics?filter=carts")
    user.see(re.compile(r"[56]\d\d\sKiB[56]\d\d\sKiB in object storage"), "#topics")
    listed = json.loads(user.cluster.command("topics", "list", "--sizes", "--json"))
    assert [(it["topic"], it["remote_bytes"] // 100_000) for it in listed if it["remote_bytes"]] == [
        ("carts", 6)
    ]
    empty(user)
    user.see("Emptied topic carts")
    user.see("Messages0", ".facts")
    writer.write(0, load)


def hear_of_a_failure_after_closing_its_dialog(user: User) -> None:
    held: list[Route] = []
    user.page.route("**/empty-topic", lambda route: held.append(route), times=1)
    with user.page.expect_request("**/empty-topic"):
        empty(user)
    expect(user.button("Cancel")).to_be_disabled()
    user.page.keyboard.press("Escape")
    expect(user.page.locator("dialog")).to_have_count(0)
    held[0].abort()
    user.see("may or may not have been made", "#notice")


def enforce_acls(cluster: Cluster) -> None:
    def restart(*settings: str) -> None:
        cluster.kill(*NODES)
        cluster.more_settings = ["authorizer.class.name=StandardAuthorizer", "helix.peer.security=plain"]
        cluster.more_settings += settings
        cluster.start(*NODES)

    cluster.start(2, 3)
    for name in "nobody", "viewer", "operator":
        cluster.ask("set-user", {"user": name, "password": "secret"})
    restart("helix.authorizer.mode=report")
    for name, operation, resources in [
        ("viewer", "DescribeConfigs", ["--topic", "carts", "--group", "future", "--cluster"]),
        ("viewer", "Read", ["--topic", "carts"]),
        ("operator", "AlterConfigs", ["--cluster"]),
    ]:
        cluster.command(
            "acls", "add", "--allow-principal", f"User:{name}", "--operation", operation, *resources
        )
    restart()


def lack_the_acls(user: User) -> None:
    def log_in(name: str) -> None:
        user.page.context.clear_cookies()
        user.go("")
        user.field("User").fill(name)
        user.field("Password").fill("secret")
        user.press("Log in")
        user.see(name, "#who")

    enforce_acls(user.cluster)
    log_in("nobody")
    for place in "#/quotas", "#/nodes/2", "#/nodes/all", "#/groups/future/settings", "#/schemas/carts-value":
        user.go(place)
        user.see("ACL", "#problem")
    log_in("viewer")
    for attempt in [
        partial(add_version, user, "long"),
        partial(set_compatibility, user),
        partial(delete_version, user),
        partial(empty, user),
        partial(preview_quota, user, "1MiB"),
        partial(preview_setting, user, "#/nodes/2", "max.connections", "500"),
        partial(preview_setting, user, "#/nodes/all", "max.connections", "500"),
        partial(preview_setting, user, "#/groups/future/settings", "share.auto.offset.reset", "latest"),
    ]:
        attempt()
        expect(user.dialog().get_by_role("alert")).to_contain_text("ACL")
    user.go("#/topics/carts")
    user.see("Messages100", ".facts")
    log_in("operator")
    preview_setting(user, "#/nodes/2", "max.connections", "500")
    user.agree("Change this setting?", "Change")
    user.see("max.connections500node", "#settings")
