"""Posts a report as one comment on a pull request or merge request, and keeps it up to date."""

import os
from collections.abc import Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Any, Final

import httpx
from sluice_base.network import load_authorities, open_client
from sluice_core.errors import SpecError
from sluice_kube.errors import ExternalError

from sluice.services.ci.report import format_report, read_report
from sluice.services.project import require_name

_PAGE_SIZE: Final = 100
_TIMEOUT_SECONDS: Final = 30.0
_ACTIONS_USER: Final = "github-actions[bot]"
"""The author for a workflow's own token, which cannot read `/user`."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Thread:
    """The comments of one pull request or merge request in the site's REST API."""

    api: str
    token: str = field(repr=False)
    comments: str
    """The path that lists and creates comments."""
    comment: str
    """The path to which a comment's ID is appended."""
    update: str
    """The HTTP method that changes a comment."""
    author: str
    """The key of a comment that holds its author."""
    login: str
    """The key of a user that holds their name."""
    remedy: str
    """What to do if access is denied."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PostedComment:
    """The comment that has the report."""

    id: int
    is_new: bool


def post_report(
    folder: Path, name: str, commit: str, environment: Mapping[str, str]
) -> PostedComment:
    """Create the comment about a model, or update the one that this token has created.

    Raises:
        SpecError: The variables of a pull request or merge request are missing.
        ExternalError: A request failed.
    """
    require_name(name)
    thread, marker = find_thread(environment), f"<!-- sluice-report: {name} -->"
    body = {"body": f"{marker}\n\n{format_report(read_report(folder), name, commit)}"}
    headers = {"authorization": f"Bearer {thread.token}"}
    try:
        with open_client(
            httpx.Client,
            trust_env=True,
            base_url=thread.api,
            headers=headers,
            timeout=_TIMEOUT_SECONDS,
            verify=load_authorities(os.environ),
        ) as client:
            own = _find_comment(client, thread, marker)
            if own is None:
                response = client.post(thread.comments, json=body)
            else:
                response = client.request(thread.update, f"{thread.comment}/{own}", json=body)
            return PostedComment(id=int(_read(response, thread)["id"]), is_new=own is None)
    except (httpx.HTTPError, ValueError, KeyError, TypeError) as error:
        raise ExternalError(
            f"cannot post the report to {thread.api}: {type(error).__name__}",
            hint="check the address, and run the job again",
            code="CommentFailed",
        ) from None  # the text of the error can contain the token


def find_thread(environment: Mapping[str, str]) -> Thread:
    """Return the thread that a job's variables describe.

    Raises:
        SpecError: A variable is missing, or the job does not belong to a pull request.
    """

    def read(name: str, remedy: str) -> str:
        if value := environment.get(name, "").strip():
            return value
        raise SpecError(f"{name} is not set", hint=remedy, code="MissingVariable")

    where = "run this command in a job of a GitHub pull request or a GitLab merge request"
    if environment.get("GITLAB_CI"):
        project, number = (read(f"CI_MERGE_REQUEST_{one}", where) for one in ("PROJECT_ID", "IID"))
        notes = f"/projects/{project}/merge_requests/{number}/notes"
        remedy = "set SLUICE_GITLAB_TOKEN to a project or personal access token with the scope api"
        return Thread(
            api=read("CI_API_V4_URL", where),
            token=read("SLUICE_GITLAB_TOKEN", remedy),
            comments=notes,
            comment=notes,
            update="PUT",
            author="author",
            login="username",
            remedy=remedy,
        )
    match read("GITHUB_REF", where).split("/"):
        case ["refs", "pull", number, _]:
            issues = f"/repos/{read('GITHUB_REPOSITORY', where)}/issues"
        case _:
            raise SpecError(f"GITHUB_REF is not a pull request; {where}", code="MissingVariable")
    remedy = "give the job GITHUB_TOKEN and `pull-requests: write`, which a fork cannot have"
    return Thread(
        api=read("GITHUB_API_URL", where),
        token=read("GITHUB_TOKEN", remedy),
        comments=f"{issues}/{number}/comments",
        comment=f"{issues}/comments",
        update="PATCH",
        author="user",
        login="login",
        remedy=remedy,
    )


def _find_comment(client: httpx.Client, thread: Thread, marker: str) -> int | None:
    """Return the ID of our comment. Any user can write the marker, so the author must match too."""
    user = client.get("/user")
    is_workflow = user.status_code == httpx.codes.FORBIDDEN and thread.login == "login"
    login = _ACTIONS_USER if is_workflow else _read(user, thread)[thread.login]
    for page in count(1):
        query = {"per_page": _PAGE_SIZE, "page": page}
        comments = _read(client.get(thread.comments, params=query), thread)
        for one in comments:
            is_own = (one[thread.author] or {}).get(thread.login) == login
            if is_own and (one["body"] or "").startswith(marker):
                return int(one["id"])
        if len(comments) < _PAGE_SIZE:
            break
    return None


def _read(response: httpx.Response, thread: Thread) -> Any:
    if response.is_success:
        return response.json()
    request = response.request
    remedy = thread.remedy if response.is_client_error else "run the job again"
    raise ExternalError(
        f"cannot post the report: {request.method} {request.url.path} returned"
        f" {response.status_code}",
        hint=remedy,
        code="CommentFailed",
    )
