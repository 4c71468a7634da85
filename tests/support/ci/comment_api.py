"""The comment APIs of GitHub and GitLab for request 7 of one repository, on loopback."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from werkzeug import Request, Response

from support.cli.forwarded_installation import serve_wsgi

TOKEN = "token-of-the-job"
_GITHUB, _GITLAB = "/repos/shop/models/issues", "/api/v4/projects/12/merge_requests/7/notes"
AUTHORS = {"github": "github-actions[bot]", "gitlab": "project_12_bot"}


@dataclass(kw_only=True)
class CommentApi:
    """A WSGI application. A comment's ID is its position, counted from 1."""

    site: str
    url: str = ""
    comments: list[tuple[str, str]] = field(default_factory=list)
    """The author and the text of each comment."""
    is_read_only: bool = False

    @property
    def variables(self) -> dict[str, str]:
        """What the site defines in a job, without the token."""
        if self.site == "github":
            place = {"GITHUB_REPOSITORY": "shop/models", "GITHUB_REF": "refs/pull/7/merge"}
            return place | {"GITHUB_API_URL": self.url, "GITLAB_CI": ""}
        place = {"CI_MERGE_REQUEST_PROJECT_ID": "12", "CI_MERGE_REQUEST_IID": "7"}
        return place | {"CI_API_V4_URL": f"{self.url}/api/v4", "GITLAB_CI": "true"}

    def __call__(self, environ: Any, start_response: Any) -> Any:
        status, body = self._handle(Request(environ))
        return Response(json.dumps(body), status)(environ, start_response)

    def _handle(self, request: Request) -> tuple[int, Any]:
        if request.headers.get("authorization") != f"Bearer {TOKEN}":
            return 401, {"message": "Bad credentials"}
        is_github, call = self.site == "github", f"{request.method} {request.path}"
        if call == "GET /api/v4/user":
            return 200, {"username": AUTHORS["gitlab"]}
        if call == "GET /user" or (self.is_read_only and request.method != "GET"):
            return 403, {"message": "Resource not accessible by integration"}
        thread = f"{_GITHUB}/7/comments" if is_github else _GITLAB
        if call == f"GET {thread}":
            size, page = min(int(request.args["per_page"]), 100), int(request.args["page"])
            return 200, self._list()[(page - 1) * size : page * size]
        if call == f"POST {thread}":
            self.comments.append((AUTHORS[self.site], request.json["body"]))
            return 201, self._list()[-1]
        edit = f"PATCH {_GITHUB}/comments/" if is_github else f"PUT {_GITLAB}/"
        index = int(call.removeprefix(edit)) - 1
        self.comments[index] = self.comments[index][0], request.json["body"]
        return 200, self._list()[index]

    def _list(self) -> list[dict[str, Any]]:
        key, name = ("user", "login") if self.site == "github" else ("author", "username")
        return [
            {"id": number, key: {name: author}, "body": body}
            for number, (author, body) in enumerate(self.comments, start=1)
        ]


@contextmanager
def comment_api(site: str) -> Iterator[CommentApi]:
    api = CommentApi(site=site)
    with serve_wsgi(api) as api.url:
        yield api
