"""Opens the sources of views for one check, as far as the monitor is allowed to read them."""

from collections.abc import Sequence
from contextlib import ExitStack
from functools import cached_property

from sluice_components.errors import ComponentError, DataError, SourceError
from sluice_components.ingest.views.errors import add_view_name
from sluice_components.ingest.views.history import open_session
from sluice_components.materialize.views import OnlineView
from sluice_components.project.source import Source
from sluice_features.definition import parse_spec
from sluice_features.errors import FeatureError
from sluice_features.sql.session import SqlSession
from sluice_package.logged_features import LoggedLookup
from sluice_package.views import PackagedView

from sluice_monitor.skew.classify import Key
from sluice_monitor.skew.offline_topic import OfflineTopic
from sluice_monitor.skew.offline_view import CheckedLookup, OfflineView


class UnreadableViewError(Exception):
    """A view cannot be computed. The message contains no personal values."""


class OfflineViews:
    """Reads each source once, even if several revisions have its view."""

    def __init__(self, stack: ExitStack, allowed: Sequence[str] | None) -> None:
        """`allowed` lists the prefixes of readable locations. None allows all."""
        self._stack, self._allowed = stack, allowed
        self._loaded = dict[tuple[str, str], OfflineView]()

    def check(
        self, view: PackagedView, lookups: Sequence[tuple[Key, LoggedLookup]], *, is_personal: bool
    ) -> list[CheckedLookup]:
        """Classify lookups. A relative source starts where their latest fill found it.

        Raises:
            UnreadableViewError: The view cannot be computed.
        """
        try:
            return self._load(view, lookups[-1][1].fill.base).check(lookups)
        except (ComponentError, FeatureError) as error:
            hides = is_personal and isinstance(error, DataError | FeatureError)
            message = getattr(error, "without_data", str(error)) if hides else str(error)
            message = add_view_name(view.name, message, error)
        except Exception as error:  # noqa: BLE001 - any reader may fail, and may quote a cell
            cause = "" if is_personal else f": {error}"
            message = f"view {view.name}: unexpected {type(error).__name__}{cause}"
        raise UnreadableViewError(message)

    @cached_property
    def _session(self) -> SqlSession:
        return self._stack.enter_context(open_session())

    def _load(self, view: PackagedView, base: str) -> OfflineView:
        spec, source = parse_spec(view.spec, view.digest), Source.model_validate(view.source)
        located = OnlineView(spec=spec, source=source, base=base).locate()
        key = spec.model_dump_json(), located.address
        if key not in self._loaded:
            _require_allowed(located, self._allowed)
            kind = OfflineTopic if located.is_live else OfflineView
            self._loaded[key] = kind(self._session, located)
        return self._loaded[key]


def _require_allowed(view: OnlineView, allowed: Sequence[str] | None) -> None:
    """Keep a model from reading the monitor's files, or from sending its credentials elsewhere."""
    if allowed is None or "*" in allowed:
        return
    plain = Source.model_construct(path=view.source.path)
    location = OnlineView(spec=view.spec, source=plain, base=view.base).address
    prefixes = tuple(one if one.endswith("/") else f"{one}/" for one in allowed)
    is_plain = ".." not in location.split("/") and not view.source.is_named_elsewhere
    if not (is_plain and f"{location}/".startswith(prefixes)):
        raise SourceError(
            f"the monitor is not allowed to read {view.address}; add "
            f"{'a prefix of it' if is_plain else '*'} to the chart value "
            "monitor.settings.featureSources",
            code="SourceNotAllowed",
        )
