"""Requests the console's pages without a browser, for the fast tier."""

import re
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from html.parser import HTMLParser
from typing import Any

import httpx
from sluice.services.installation.target import Target
from sluice_console.server import serve_console

from support.eventually import eventually

_VOID = frozenset({"br", "hr", "img", "input", "link", "meta"})


class Html(HTMLParser):
    """The text of a page's elements and the hidden fields of its forms, both by `id`."""

    def __init__(self, response: httpx.Response) -> None:
        super().__init__()
        self.forms: dict[str, tuple[str, dict[str, str]]] = {}
        self.tags: set[str] = set()
        self._texts: dict[str, list[str]] = {}
        self._open: list[str] = []
        self.feed(response.text)
        found = re.findall(r'class="[^"]*\bprimary"[^>]*>([^<]*)', response.text)
        self.main_actions: list[str] = found

    def __contains__(self, key: str) -> bool:
        return key in self._texts

    def __getitem__(self, key: str) -> str:
        return " ".join("".join(self._texts[key]).split())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        given = {name: value or "" for name, value in attrs}
        key = given.get("id", "")
        self.tags.add(tag)
        self._texts.setdefault(key, [])
        if tag == "form":
            self.forms[key] = (given.get("action", ""), {})
        if given.get("type") == "hidden":
            [*self.forms.values()][-1][1][given["name"]] = given["value"]
        if tag not in _VOID:
            self._open.append(key)

    def handle_endtag(self, tag: str) -> None:
        if tag not in {"a", "b", "code", "time"}:
            self.handle_data(" ")
        if tag not in _VOID:
            self._open.pop()

    def handle_data(self, data: str) -> None:
        for key in filter(None, self._open):
            self._texts[key].append(data)


class ConsoleClient(httpx.Client):
    """A client with cookies that follows redirects, like a browser."""

    def get(self, *args: Any, **options: Any) -> httpx.Response:
        """Repeat the request while the page waits for a slow service, as the script does."""
        get = partial(super().get, *args, **options)
        found = get()
        if "retry-after" in found.headers:
            return eventually(lambda: "retry-after" not in (one := get()).headers and one, 60, 0.2)
        return found

    def read(self, path: str, status: int = 200) -> Html:
        response = self.get(path)
        assert response.status_code == status, response.text
        return Html(response)

    def submit(self, page: Html, form: str, **typed: str) -> httpx.Response:
        action, hidden = page.forms[form]
        return self.post(action, data=hidden | typed)


@contextmanager
def open_console(target: Target) -> Iterator[ConsoleClient]:
    """Serve the console of an installation, and yield a client that is logged in."""
    with serve_console(target, 0) as address:
        base = address.partition("/?")[0]
        with ConsoleClient(
            base_url=base, follow_redirects=True, timeout=60, trust_env=False
        ) as one:
            one.get(address, follow_redirects=False)
            yield one
