"""Signs in through a real OpenID Connect provider, behind a load balancer without sticky sessions."""

import http.client
import itertools
import json
import subprocess
import threading
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import parse_qs, urlparse

from cluster import NODES, Cluster, free_ports
from playwright.sync_api import Browser, Page, expect

# These characters have to be encoded for HTTP Basic.
SECRET = "a secret: 100% + more"
SIGN_IN = "Sign in with your company's login"
SESSION = "helix-session"
# Each fault of the provider, with a part of the reason that the console gives.
FAULTS = {
    "nonce": "nonce of another sign-in",
    "audience": "for another application",
    "issuer": "issued by",
    "signature": "InvalidSignature",
    "expiry": "has expired",
}


class Balancer(ThreadingHTTPServer):
    """Sends each request to the next node."""

    def __init__(self, port: int, nodes: list[int]) -> None:
        super().__init__(("127.0.0.1", port), BalancedRequest)
        self.ports = itertools.cycle(nodes)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class BalancedRequest(BaseHTTPRequestHandler):
    server: Balancer

    def do_GET(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        node = http.client.HTTPConnection("127.0.0.1", next(self.server.ports))
        try:
            node.request(self.command, self.path, body, dict(self.headers))
            response = node.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())
        except ConnectionError:
            pass  # the browser has left the page
        finally:
            node.close()

    def do_POST(self) -> None:
        self.do_GET()

    def log_message(self, format: str, *args: object) -> None:
        pass


class Site:
    """A cluster, its load balancer and its provider."""

    def __init__(self, browser: Browser, cluster: Cluster, url: str, issuer: str) -> None:
        self.browser, self.cluster, self.url, self.issuer = browser, cluster, url, issuer

    def sign_in(self, account: str, place: str = "") -> Page:
        """In a new browser profile."""
        page = self.browser.new_context().new_page()
        page.goto(f"{self.url}/{place}")
        page.get_by_role("link", name=SIGN_IN).click()
        page.get_by_label("Account").fill(account)
        page.keyboard.press("Enter")
        return page

    def spoil(self, fault: str) -> None:
        urllib.request.urlopen(f"{self.issuer}/fault?{fault}", b"").close()

    def status(self, node: int, session: str, call: str, question: object = None) -> int:
        connection = http.client.HTTPConnection("127.0.0.1", self.cluster.http[node - 1])
        headers = {"Content-Type": "application/json", "Cookie": f"{SESSION}={session}"}
        try:
            connection.request("POST", f"/console/api/{call}", json.dumps(question or {}), headers)
            return connection.getresponse().status
        finally:
            connection.close()


def session_of(page: Page) -> str:
    return next((it["value"] for it in page.context.cookies() if it["name"] == SESSION), "")


def expect_refusal(page: Page, reason: str) -> None:
    expect(page.get_by_role("alert").filter(has_text="Reason")).to_contain_text(reason)
    assert not session_of(page), reason
    page.context.close()


def use_the_rights_of_a_group_and_log_out(site: Site) -> None:
    alice = site.sign_in("alice")
    expect(alice.locator("#who")).to_contain_text("sso:alice")
    acl = {"kind": "Topic", "pattern": "Literal", "name": "orders", "host": "*", "operation": "Read"}
    for call, question in [
        ("create-topic", {"topic": "orders"}),
        ("create-topic", {"topic": "salaries"}),
        ("create-acl", acl | {"principal": "Group:ops", "permission": "Allow"}),
    ]:
        assert site.status(1, session_of(alice), call, question) == 200, call
    first = session_of(alice)
    alice.goto(f"{site.url}/console/oidc/start")
    assert [site.status(2, it, "topics") for it in (first, session_of(alice))] == [401, 200]
    alice.context.close()

    bob = site.sign_in("bob", "#/topics")
    expect(bob.get_by_role("link", name="orders", exact=True)).to_be_visible()
    expect(bob.locator("main")).not_to_contain_text("salaries")
    assert bob.url == f"{site.url}/#/topics", bob.url
    session = session_of(bob)
    assert [site.status(node, session, "topics") for node in NODES] == [200] * 3
    bob.get_by_role("button", name="Log out").click()
    bob.get_by_role("button", name="Yes").click()
    assert [site.status(node, session, "topics") for node in NODES] == [401] * 3
    bob.get_by_role("link", name=SIGN_IN).click()
    expect(bob.get_by_label("Account")).to_be_visible()  # the provider's session has ended too
    bob.context.close()


def be_refused_with_a_spoiled_token(site: Site) -> None:
    for fault, reason in FAULTS.items():
        site.spoil(fault)
        expect_refusal(site.sign_in("alice"), reason)
    site.spoil("none")
    page = site.sign_in("alice")
    expect(page.locator("#who")).to_contain_text("sso:alice")
    page.context.close()


def be_refused_with_another_browsers_response(site: Site) -> None:
    """The provider's response to one browser is opened in another one, which has begun its own sign-in."""
    thief, victim = (site.browser.new_context().new_page() for _ in range(2))
    location = thief.request.get(f"{site.url}/console/oidc/start", max_redirects=0).headers["location"]
    while not location.startswith(site.url):
        location += "?account=alice" if "/interaction/" in location else ""
        location = thief.request.get(location, max_redirects=0).headers["location"]
        location = site.issuer + location if location.startswith("/") else location
    own = victim.request.get(f"{site.url}/console/oidc/start", max_redirects=0).headers["location"]
    victim.goto(location)
    expect(victim.get_by_role("alert")).to_contain_text("the state is not")

    # With the right state, PKCE still binds the code to the browser that has asked for it.
    stolen, wanted = (parse_qs(urlparse(it).query)["state"][0] for it in (location, own))
    victim.goto(location.replace(stolen, wanted))
    expect_refusal(victim, "invalid_grant")
    thief.context.close()


def be_refused_with_a_return_address_elsewhere(site: Site) -> None:
    for address in (site.issuer, site.issuer.removeprefix("http:")):
        page = site.browser.new_context().new_page()
        page.goto(f"{site.url}/console/oidc/start?return={address}")
        expect_refusal(page, "no page of this console")


@contextmanager
def provider(modules: Path, port: int, console_url: str) -> Iterator[None]:
    command = ["node", str(Path(__file__).with_name("provider.cjs")), str(port), console_url, SECRET]
    with subprocess.Popen(command, cwd=modules, stdout=subprocess.PIPE, text=True) as process:
        try:
            assert process.stdout and "listening\n" in process.stdout, "the provider doesn't start"
            yield
        finally:
            process.kill()


def tour(browser: Browser, cluster: Cluster, modules: Path, first_port: int) -> None:
    """`cluster` has not been started yet."""
    taken = cluster.kafka + cluster.peers + cluster.http
    balancer_port, provider_port, *_ = (it for it in free_ports(len(taken) + 2, first_port) if it not in taken)
    url, issuer = f"http://127.0.0.1:{balancer_port}", f"http://localhost:{provider_port}"
    secret_file = cluster.directory / "secret"
    secret_file.write_text(f"{SECRET}\n")
    own = [f"issuer={issuer}", f"console.url={url}", "client.id=helix", f"client.secret.file={secret_file}"]
    cluster.more_settings = [f"helix.console.oidc.{it}" for it in [*own, "scopes=groups", "group.acls=true"]]
    cluster.more_settings += ["authorizer.class.name=StandardAuthorizer", "super.users=User:sso:alice"]
    cluster.more_settings.append("helix.peer.security=plain")
    with provider(modules, provider_port, url), Balancer(balancer_port, cluster.http) as balancer:
        cluster.start(*NODES)
        site = Site(browser, cluster, url, issuer)
        for step in (
            use_the_rights_of_a_group_and_log_out,
            be_refused_with_a_spoiled_token,
            be_refused_with_another_browsers_response,
            be_refused_with_a_return_address_elsewhere,
        ):
            print(step.__name__.replace("_", " "), flush=True)
            step(site)
        balancer.shutdown()
