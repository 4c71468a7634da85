"""Polls the aliases of all deployments together. Reconcile passes only read the last result."""

import re
import threading
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from sluice_core.api.scalars import DIGEST
from sluice_core.api.status import VersionStatus

from sluice_operator.registry.interface import (
    MAX_FAILURES,
    Key,
    LoginRefusedError,
    ModelRegistry,
    ModelVersion,
    NotRegisteredError,
    RegistryError,
    RegistryRefusedError,
)
from sluice_operator.registry.uri import RegisteredModel, format_version

MAX_SINGLE_LOOKUPS = 20
"""With more aliases than this, a single listing of the registry finds those that have moved."""
NOT_FOUND, UNAVAILABLE = "AliasNotFound", "RegistryUnavailable"
_UNLISTED_ALIAS = "latest"
"""MLflow resolves this alias to the newest version, but never lists it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Lookup:
    """The version that an alias points to, or why there is none to follow."""

    version: VersionStatus | None = None
    reason: str = ""
    message: str = ""
    tags: Mapping[str, str] = field(default_factory=dict)
    """The tags of the version. They can be outdated, unless the subscription has `needs_tags`."""


@dataclass(slots=True, kw_only=True)
class Subscription:
    """One deployment's subscription to an alias, or to the tags of a version."""

    alias: RegisteredModel
    digest: str
    """The digest in the spec. A change implies a moved alias, so it invalidates the last result."""
    known: VersionStatus | None
    """The version that the alias last pointed to."""
    needs_tags: bool = False
    """Whether tags are needed. They can change without showing in the list of aliases."""
    answer: Lookup | None = None
    failures: int = 0
    """Consecutive failed lookups. The most failing subscription is polled last, to block no
    other."""


class AliasPoller:
    """Polls aliases in one thread. Any number of threads may read the results."""

    def __init__(self, registry: ModelRegistry) -> None:
        self.has_work = threading.Event()
        self._registry = registry
        self._subscriptions: dict[Key, Subscription] = {}

    def subscribe(self, key: Key, wanted: Subscription) -> Lookup | None:
        """Subscribe and return the last result, or None until this subscription is first polled."""
        held = self._subscriptions.get(key)
        if (
            held is not None
            and (held.alias, held.digest) == (wanted.alias, wanted.digest)
            and (held.needs_tags or not wanted.needs_tags)
        ):
            held.needs_tags = wanted.needs_tags
            return held.answer
        self._subscriptions[key] = wanted
        self.has_work.set()
        return None

    def forget(self, key: Key) -> None:
        """Remove the subscription of a deployment."""
        self._subscriptions.pop(key, None)

    def poll(self, notify: Callable[[Key], None], *, only_new: bool = False) -> None:
        """Look up each alias at most once, and notify the deployments whose result changed."""
        groups: dict[RegisteredModel, dict[Key, Subscription]] = defaultdict(dict)
        for key, one in sorted(
            self._subscriptions.copy().items(), key=lambda item: item[1].failures
        ):
            if one.answer is None or not only_new:
                groups[one.alias][key] = one
        listed = self._list_aliases() if len(groups) > MAX_SINGLE_LOOKUPS else None
        answer, failures = Lookup(), 0
        for group in groups.values():
            if failures < MAX_FAILURES:
                first = max(group.values(), key=lambda one: one.needs_tags or one.answer is None)
                answer = _find_unchanged(first, listed) or self._look_up(first)
                failures = failures + 1 if answer.reason == UNAVAILABLE else 0
                for one in group.values():
                    one.failures = one.failures + 1 if failures else 0
            for key, one in group.items():
                if one.answer != answer:
                    # a model that is deleted and registered again numbers its versions from 1
                    kept = None if answer.reason == NOT_FOUND else one.known
                    one.answer, one.known = answer, answer.version or kept
                    notify(key)

    def _list_aliases(self) -> Mapping[tuple[str, str], str] | None:
        try:
            return self._registry.list_aliases()
        except RegistryError:  # single lookups may still work, and report the reason if not
            return None

    def _look_up(self, wanted: Subscription) -> Lookup:
        try:
            if wanted.alias.version:
                return Lookup(tags=self._registry.get_tags(wanted.alias.name, wanted.alias.version))
            found = self._registry.get_alias(wanted.alias.name, wanted.alias.alias)
            version = self._read_version(wanted.alias, found, wanted.known)
            return Lookup(version=version, tags=found.tags)
        except NotRegisteredError as error:
            advice = "set the alias in the registry, or correct model.uri"
            return Lookup(reason=NOT_FOUND, message=f"{error}".rstrip(".") + f"; {advice}")
        except (RegistryRefusedError, LoginRefusedError) as error:
            return Lookup(
                reason="RegistryRefused", message=f"{error}; check the registry credentials"
            )
        except RegistryError as error:
            return Lookup(reason=UNAVAILABLE, message=str(error))
        except ValueError as error:
            return Lookup(reason="VersionInvalid", message=str(error))

    def _read_version(
        self, alias: RegisteredModel, found: ModelVersion, known: VersionStatus | None
    ) -> VersionStatus:
        uri = format_version(alias.name, found.number)
        if known is not None and (known.uri, known.digest) == (uri, found.digest):
            return known
        if not re.fullmatch(DIGEST, found.digest):
            raise ValueError(
                f"the sluice.digest tag of {uri} is not a valid digest; correct or remove it"
            )
        source = self._registry.get_source(alias.name, found.number)
        return VersionStatus(uri=uri, digest=found.digest, source=source)


def _find_unchanged(
    one: Subscription, listed: Mapping[tuple[str, str], str] | None
) -> Lookup | None:
    """Return the last result if the list of aliases confirms it."""
    name, alias = one.alias.name, one.alias.alias
    if listed is None or one.answer is None or not alias or alias.lower() == _UNLISTED_ALIAS:
        return None
    if (name, alias) not in listed:
        return one.answer if one.answer.reason == NOT_FOUND else None
    is_same = one.known is not None and one.known.uri == format_version(name, listed[name, alias])
    is_current = is_same and one.answer.version == one.known and not one.needs_tags
    return one.answer if is_current else None
