"""The name of the user on this machine."""

import getpass
import os


def find_user(unknown: str = "unknown") -> str:
    """Return the name to record for what this user does. It is not authenticated."""
    return os.environ.get("SLUICE_ACTOR") or find_login(unknown)


def find_login(unknown: str = "unknown") -> str:
    """Return the login name of this user."""
    try:
        return getpass.getuser()
    except (KeyError, OSError):  # a container may run under a UID that has no name
        return unknown
