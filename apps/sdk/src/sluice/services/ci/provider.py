"""The CI systems for which Sluice writes workflows."""

from enum import StrEnum


class Provider(StrEnum):
    """A CI system."""

    GITHUB = "github"
    GITHUB_SERVER = "github-server"
    GITLAB = "gitlab"
