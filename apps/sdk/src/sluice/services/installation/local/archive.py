"""The Parquet archive of the local ledger."""

import fcntl
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final

from pydantic import ValidationError
from sluice_base.text import format_size
from sluice_ledger.archive.folder import Folder
from sluice_ledger.archive.policy import POLICY_FILE, S3, ArchivePolicy
from sluice_ledger.archive.worker import ArchiveWorker
from sluice_ledger.archive_status import explain_loss
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.validation import format_errors
from sluice_operator.local_mode.home import Home
from sluice_package.atomic_write import write_text_atomically

from sluice.errors import InvalidInputError
from sluice.services.installation.home import open_home, report_new_home
from sluice.services.installation.target import Target
from sluice.services.messages.notices import warn

OFF: Final = "off"
_COUNTS: Final = ("archived", "bytes", "waiting", "sampled", "lost")


def configure_archive(
    target: Target,
    location: str | None,
    *,
    sample_rate: float | None,
    deployment: str | None,
    flush: bool,
) -> dict[str, Any]:
    """Change the given settings, and return the archive's status.

    Raises:
        InvalidInputError: A setting is invalid, or the target is a cluster.
        StoreError: The archive is unavailable.
    """
    if target.is_cluster:
        raise InvalidInputError(
            "this applies to local mode; in a cluster, set the chart values under ledger.archive",
            code="LocalModeOnly",
        )
    if deployment and sample_rate is None:
        raise _invalid("a deployment can only have its own sample rate", "specify the rate too")
    home = open_home(target.home)
    if location == OFF or not (location or (home.root / POLICY_FILE).exists()):
        if sample_rate is not None:
            raise _invalid("a sample rate requires an archive", "specify a directory or bucket")
        _turn_off(home)
        return {"location": None}
    with report_new_home(target):
        home.create()
    with _open(home) as ledger:
        if location or sample_rate is not None:
            with _lock_settings(home):
                _change(ledger, home, location, sample_rate, deployment)
        if flush:
            ledger.flush_archive()
        policy, status = ledger.read_archive_policy(), ledger.read_archive()
    return {
        "location": status.location,
        "sampleRate": status.sample_rate,
        "sampleRates": policy.sample_rates if policy else {},
        **{one: getattr(status, one) for one in _COUNTS},
        "problem": status.problem or None,
    }


def format_archive(status: dict[str, Any]) -> list[str]:
    """Describe the result of `configure_archive`."""
    if not status["location"]:
        return ["The ledger has no archive, and keeps every prediction in its database"]
    others = "".join(
        f", {100 * rate:g}% for {name}" for name, rate in status["sampleRates"].items()
    )
    return [
        f"Archive: {status['location']}",
        f"Sample rate: {100 * status['sampleRate']:g}%{others}",
        (
            f"Predictions: {status['archived']:,} archived ({format_size(status['bytes'])}),"
            f" {status['waiting']:,} waiting, {status['sampled']:,} in the sample"
        ),
        *([explain_loss(status["lost"]).capitalize()] if status["lost"] else []),
        *([f"Problem: {status['problem']}"] if status["problem"] else []),
    ]


def flush_archive(home: Home) -> None:
    """Write the waiting predictions and delete expired days, if there is an archive."""
    if (home.root / POLICY_FILE).exists():
        with _open(home) as ledger:
            ledger.flush_archive()


@contextmanager
def maintain_archive(home: Home) -> Iterator[None]:
    """Maintain the archive in the background, also one that is set up during the block."""
    worker = ArchiveWorker(partial(_open, home), (home.root / POLICY_FILE).exists)
    worker.start()
    with closing(worker):
        yield


def _open(home: Home) -> SqliteLedger:
    return SqliteLedger(home.root / "ledger.db")


@contextmanager
def _lock_settings(home: Home) -> Iterator[None]:
    """Wait for other commands, because each one rewrites all settings."""
    with (home.root / "archive-settings.lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def _change(
    ledger: SqliteLedger, home: Home, location: str | None, rate: float | None, name: str | None
) -> None:
    before = ledger.read_archive_policy()
    values = before.model_dump() if before else {}
    values |= {"location": location} if location else {}
    if name:
        values["sample_rates"] = values.get("sample_rates", {}) | {name: rate}
    elif rate is not None:
        values["sample_rate"] = rate
    try:
        policy = ArchivePolicy.model_validate(values)
    except ValidationError as error:
        raise _invalid(format_errors(error)) from None
    stored = place = policy.location
    if not place.startswith(S3):
        stored = place = str(Path(place).expanduser().resolve())
        with suppress(ValueError):  # a copy of the state directory then has its own archive
            stored = str(Path(place).relative_to(home.root.resolve()))
    if location:
        _prepare(place, ledger)
    if name and name not in home.deployments():
        warn(f"There is no deployment {name} yet. The rate applies once it exists")
    text = policy.model_copy(update={"location": stored}).model_dump_json()
    write_text_atomically(home.root / POLICY_FILE, f"{text}\n")


def _prepare(location: str, ledger: SqliteLedger) -> None:
    if not location.startswith(S3):
        with suppress(OSError):  # the check reports it
            Path(location).mkdir(parents=True)
    folder, status = Folder(location), ledger.read_archive()
    folder.check()
    size = sum(folder.list_sizes().values())
    if location != status.location and size < status.bytes:
        raise _invalid(
            f"{location} lacks the files of the current archive, {status.location}",
            "move them there first, so that erasures and the retention period still cover them",
        )
    if size and not status.location:
        warn(f"{location} already has an archive. This ledger will erase from it and expire it")


def _turn_off(home: Home) -> None:
    if not (file := home.root / POLICY_FILE).exists():
        return
    with _open(home) as ledger, _lock_settings(home):
        status = ledger.stop_archive(partial(file.unlink, missing_ok=True))
    if status.archived:
        warn(f"The files in {status.location} stay, but Sluice no longer erases or expires them")


def _invalid(problem: str, hint: str = "") -> InvalidInputError:
    return InvalidInputError(problem, hint=hint, code="InvalidArchive")
