"""Uses the console like a person, in a real browser and on a cluster of three nodes."""

import argparse
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from urllib.parse import urlparse

import administration
import changes
import cluster_pages
import consumers
import messages
import sign_on
from cluster import DEADLINE_S, NODES, Cluster
from measure import measure
from playwright.sync_api import Page, Route, expect, sync_playwright
from user import User

PAGE = Path(__file__).parents[2] / "helix-server/crates/console/src/page"

# Later steps use what earlier ones have written. Alarms that need time to appear come late.
WITH_CONSUMERS: list[Callable[[User], None]] = [
    changes.create_a_topic,
    messages.find_a_message,
    messages.see_every_digit_and_character,
    messages.publish_a_binary_message_again,
    messages.see_the_newest_of_many_partitions,
    messages.search_a_whole_topic_and_stop,
    messages.follow_and_be_told_of_skipped_messages,
    messages.task_find_one_key_among_a_million_avro_records,
    messages.read_with_a_slow_registry,
    messages.combine_conditions,
    messages.choose_decoders,
    messages.publish_with_a_schema,
    consumers.see_the_lag_of_a_partition_without_a_commit,
    consumers.see_uncommitted_messages,
    changes.reset_offsets_only_after_a_preview,
    changes.delete_groups_without_members,
    changes.change_and_delete_a_topic,
    changes.leave_internal_topics_alone,
    changes.add_and_delete_a_user,
    cluster_pages.task_see_what_fills_the_disk,
    cluster_pages.sort_topics_by_size_and_traffic,
    cluster_pages.see_the_traffic_between_racks,
    cluster_pages.see_what_the_store_saves,
    cluster_pages.watch_a_move,
    cluster_pages.keep_selection_scrolling_and_focus,
    cluster_pages.task_see_what_changed_in_a_schema,
    administration.register_check_and_delete_schemas,
    administration.set_and_delete_quotas,
    administration.change_settings_of_nodes_and_groups,
    administration.see_tiered_sizes_and_empty_a_topic,
    administration.hear_of_a_failure_after_closing_its_dialog,
    cluster_pages.use_a_phone,
    consumers.see_who_holds_the_messages_of_a_share_group,
    consumers.abort_a_transaction,
    consumers.task_find_the_stuck_consumer_and_its_record,
]
OUTAGES: list[Callable[[User], None]] = [
    cluster_pages.task_see_when_a_node_was_down,
    cluster_pages.lose_the_node_of_the_page,
    cluster_pages.lose_two_nodes,
    cluster_pages.see_the_plan_for_two_lost_nodes,
    administration.lack_the_acls,
]


def take(user: User, steps: list[Callable[[User], None]]) -> None:
    for step in steps:
        began = time.monotonic()
        step(user)
        print(f"{step.__name__.replace('_', ' ')} ({time.monotonic() - began:.0f} s)", flush=True)


def tour(user: User) -> None:
    stuck = consumers.get_stuck(user.cluster)
    try:
        consumers.begin_transactions(user.cluster)
        take(user, WITH_CONSUMERS)
    finally:
        stuck.close()
    user.cluster.ask("reset-offsets", {"group": "billing", "topic": "invoices", "to": "newest"})
    take(user, OUTAGES)


def serve_from_disk(page: Page) -> None:
    def serve(route: Route) -> None:
        route.fulfill(
            path=PAGE / (urlparse(route.request.url).path.removeprefix("/console")[1:] or "index.html")
        )

    page.route(lambda url: "/console/api/" not in url, serve)


def watch(page: Page) -> list[str]:
    """Collects errors of scripts, breaches of the page's policy, and requests to other hosts."""
    troubles: list[str] = []
    page.on("pageerror", lambda error: troubles.append(str(error)))
    page.on("console", lambda line: troubles.append(line.text) if "Security Policy" in line.text else None)
    page.on("request", lambda it: troubles.append(it.url) if "//127.0.0.1:" not in it.url else None)
    return troubles


def run(arguments: argparse.Namespace, cluster: Cluster) -> bool:
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=arguments.browser)
        expect.set_options(timeout=DEADLINE_S * 1000)
        page = browser.new_page(viewport={"width": 1100, "height": 800})
        troubles, user = watch(page), User(page, cluster, arguments.images)
        if arguments.from_disk:
            serve_from_disk(page)
        if arguments.measure:
            cluster.start(*NODES)
            return measure(user, arguments.measure)
        if not arguments.only_sign_on:
            cluster.start(*NODES)
            tour(user)
            assert not troubles, troubles
            page.close()
            cluster.kill(*NODES)
        with tempfile.TemporaryDirectory() as directory:
            secured = Cluster(arguments.server, Path(directory), arguments.ports)
            try:
                sign_on.tour(browser, secured, arguments.modules, arguments.ports)
            finally:
                secured.end()
    print("the console works in a browser")
    return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--server", required=True, help="the broker")
    parser.add_argument("--browser", required=True, help="Chromium")
    parser.add_argument("--modules", required=True, type=Path, help="the folder with node_modules")
    parser.add_argument("--only-sign-on", action="store_true")
    parser.add_argument("--images", type=Path)
    parser.add_argument("--from-disk", action="store_true")
    parser.add_argument("--measure", type=float, nargs="?", const=1.0)
    # The system uses lower ones for outgoing connections.
    parser.add_argument("--ports", type=int, default=64_000)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as directory:
        cluster = Cluster(arguments.server, Path(directory), arguments.ports)
        try:
            sys.exit(0 if run(arguments, cluster) else 1)
        finally:
            cluster.end()


if __name__ == "__main__":
    main()
