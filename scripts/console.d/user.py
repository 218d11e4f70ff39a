"""A person in front of the console."""

import re
from io import BytesIO
from pathlib import Path

from cluster import Cluster
from PIL import Image
from playwright.sync_api import Locator, Page, expect

COLOURS = 128
MAX_CLICKS = 3


class User:
    def __init__(self, page: Page, cluster: Cluster, images: Path | None) -> None:
        self.page = page
        self.cluster = cluster
        self.images = images
        self.clicks_left = 0

    def go(self, place: str) -> None:
        self.page.goto("about:blank")
        self.page.goto(f"{self.cluster.url(1)}/{place}")

    def begin_task(self) -> None:
        """Opens the first page. From there, `click` allows three clicks."""
        self.go("")
        self.clicks_left = MAX_CLICKS

    def click(self, target: Locator) -> None:
        assert self.clicks_left > 0, f"the task needs more than {MAX_CLICKS} clicks"
        self.clicks_left -= 1
        target.click()

    def link(self, name: str) -> Locator:
        return self.page.get_by_role("link", name=name, exact=True)

    def button(self, name: str) -> Locator:
        """The one in the top dialog, if there is one."""
        return self.page.get_by_role("button", name=name, exact=True).last

    def press(self, *names: str) -> None:
        for name in names:
            self.button(name).click()

    def agree(self, title: str, action: str) -> None:
        """Waits for a dialog, and confirms it."""
        self.page.get_by_role("dialog", name=title).get_by_role("button", name=action, exact=True).click()

    def field(self, label: str) -> Locator:
        return self.page.get_by_label(re.compile(f"^{re.escape(label)}")).last

    def row(self, place: str, text: str) -> Locator:
        return self.page.locator(f"#{place} tbody tr").filter(has_text=text)

    def alarms(self) -> Locator:
        return self.page.get_by_role("region", name="Alarms")

    def dialog(self) -> Locator:
        return self.page.locator("dialog").last

    def see(self, text: str | re.Pattern[str], place: str = "body") -> None:
        expect(self.page.locator(place)).to_contain_text(text)

    def search(self, text: str, scope: str = "Anywhere") -> None:
        self.page.get_by_role("radio", name=scope).check()
        self.page.get_by_role("searchbox").fill(text)
        self.page.keyboard.press("Enter")

    def keep(self, name: str, height: int) -> None:
        """Takes a screenshot for the manual."""
        if self.images:
            self.page.mouse.move(0, 0)
            taken = Image.open(BytesIO(self.page.screenshot(full_page=True))).convert("RGB")
            taken = taken.crop((0, 0, taken.width, height))
            # The page has few colours, so the file becomes much smaller.
            small = taken.quantize(COLOURS, Image.Quantize.FASTOCTREE)
            small.save(self.images / f"{name}.png", optimize=True)
