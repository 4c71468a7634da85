import os
import re
import subprocess
import sys
import textwrap
import threading
from functools import partial
from pathlib import Path

import pytest
from sluice_ledger.errors import LedgerError
from sluice_ledger.records import Target
from sluice_ledger.shipper import Shipper, backoff_seconds
from sluice_ledger.spool import Spool, claim_segment
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.url import open_ledger, sqlite_url
from support.eventually import eventually
from support.ledger.outcomes import arm_outcomes
from support.ledger.rows import answered, truth
from support.ledger.world import new_database, postgres_size
from support.messages import assert_message


@pytest.fixture
def world(tmp_path):
    """A spool, a location for a ledger, and a running shipper between the two."""
    spool = Spool(tmp_path / "spool")
    place = tmp_path / "away" / "ledger.db"
    shipper = Shipper(spool, partial(open_ledger, sqlite_url(place)))
    yield spool, place, shipper
    shipper.stop(timeout=5)


def arrived(place: Path) -> int:
    with SqliteLedger(place) as ledger:
        return arm_outcomes(ledger, "churn", "churn-a", 0).cursor


def test_predictions_reach_the_ledger_while_the_writer_continues(world):
    spool, place, shipper = world
    shipper.start()
    for number in range(30):
        spool.write([answered(f"r{number}")])

    eventually(lambda: shipper.state.shipped == 30)
    assert arrived(place) == 30
    assert spool.segments() == ()


def test_what_was_written_last_is_shipped_on_stop(world):
    spool, place, shipper = world
    shipper.start()
    spool.write([answered("last")])
    assert shipper.stop(timeout=10)
    assert arrived(place) == 1


def test_a_ledger_outage_loses_no_record(world):
    spool, place, shipper = world
    place.parent.write_text("a file where the folder of the ledger should be")
    shipper.start()
    spool.write([answered("r1")])
    eventually(lambda: shipper.state.failures >= 2)
    assert "ledger.db" in shipper.state.last_error
    spool.write([answered("r2")])

    place.parent.unlink()

    eventually(lambda: shipper.state.shipped == 2)
    eventually(lambda: shipper.state.last_error == "")  # it is cleared after the last segment
    assert arrived(place) == 2


def test_a_segment_that_was_committed_before_a_crash_is_shipped_again_without_effect(world):
    spool, place, shipper = world
    spool.write([answered("r1"), answered("r2")])
    with SqliteLedger(place) as ledger:
        ledger.append_predictions([answered("r1"), answered("r2")])

    shipper.start()

    eventually(lambda: shipper.state.shipped == 2)
    assert arrived(place) == 2


def test_two_shippers_of_one_folder_do_not_disturb_each_other(world):
    spool, place, shipper = world
    other = Shipper(Spool(spool._folder), partial(open_ledger, sqlite_url(place)))
    shipper.start()
    other.start()
    for number in range(50):
        spool.write([answered(f"r{number}")])
        spool.seal()

    assert shipper.stop(timeout=10)
    assert other.stop(timeout=10)
    assert arrived(place) == 50
    assert (shipper.state.failures, other.state.failures) == (0, 0)


def test_a_corrupt_segment_ships_its_valid_records_and_is_set_aside(world, caplog):
    spool, place, shipper = world
    spool.write([answered("r1")])
    spool.seal()
    (segment,) = spool.segments()
    segment.write_bytes(b"broken\n" + segment.read_bytes() + b"torn")

    shipper.start()

    eventually(lambda: shipper.state.damaged == 1)
    assert (shipper.state.torn, arrived(place)) == (1, 1)
    assert [path.suffix for path in segment.parent.iterdir()] == [".damaged"]
    eventually(lambda: f"{segment}.damaged" in caplog.text)
    (message,) = [one for one in caplog.messages if f"{segment}.damaged" in one]
    assert_message(message, mask=[re.escape(segment.name)])


@pytest.mark.slow
def test_shipping_resumes_when_the_ledger_disk_has_space_again(tmp_path):
    """A file size limit simulates the full disk. The spool's segments stay below it."""
    program = """
        import resource, sys
        from functools import partial
        from pathlib import Path
        from support.eventually import eventually
        from support.ledger.rows import answered, truth
        from sluice_ledger.shipper import Shipper
        from sluice_ledger.spool import Spool
        from sluice_ledger.sqlite.store import SqliteLedger
        path = Path(sys.argv[1]) / "ledger.db"
        SqliteLedger(path).close()
        spool = Spool(path.parent / "spool", segment_bytes=10_000)
        resource.setrlimit(resource.RLIMIT_FSIZE, (60_000, resource.RLIM_INFINITY))
        shipper = Shipper(spool, partial(SqliteLedger, path))
        shipper.start()
        for number in range(200):
            spool.write([answered(f"{number}-{row}") for row in range(10)])
        eventually(lambda: shipper.state.failures >= 2)
        print(shipper.state.last_error)
        resource.setrlimit(resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        eventually(lambda: shipper.state.last_error == "" and not spool.segments(), within=30)
        print(shipper.stop(timeout=10))
    """
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(program), str(tmp_path)],
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, "PYTHONPATH": "tests"},
    )
    message, stopped = done.stdout.splitlines()

    assert_message(
        message, "ledger.db", mask=[r"\d{5,}", "disk I/O error|database or disk is full"]
    )
    assert stopped == "True"
    assert arrived(tmp_path / "ledger.db") == 2000


def test_draining_waits_for_the_ledger_to_recover_up_to_its_timeout(world):
    spool, place, shipper = world
    place.parent.write_text("a file where the folder of the ledger should be")
    spool.write([answered("r1")])
    assert not shipper.drain(0.3)
    assert len(spool.segments()) == 1

    threading.Timer(0.3, place.parent.unlink).start()
    assert shipper.drain(30)
    assert (arrived(place), spool.segments()) == (1, ())


def test_a_shipper_that_was_never_started_can_be_stopped(world):
    _, _, shipper = world
    assert shipper.stop(timeout=1)


def test_the_backoff_doubles_up_to_five_seconds():
    assert [backoff_seconds(1, asked) for asked in (0.0, 7.0, 9000.0)] == [0.1, 7.0, 60.0]
    waits = [backoff_seconds(failures) for failures in range(9)]
    assert waits == [0.2, 0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 5.0, 5.0]


@pytest.mark.integration
def test_an_unstorable_record_is_set_aside_and_the_others_arrive(tmp_path):
    url = new_database()
    spool = Spool(tmp_path)
    spool.write([answered("r1"), answered("with\x00nul"), answered("r2")])
    spool.seal()
    spool.write([answered("r3")])
    shipper = Shipper(spool, partial(open_ledger, url))
    shipper.start()

    eventually(lambda: shipper.state.shipped == 3)
    assert shipper.stop(timeout=10)

    assert (shipper.state.damaged, shipper.state.failures) == (1, 0)
    assert postgres_size(url) == 3
    assert [path.suffix for path in tmp_path.iterdir()] == [".damaged"]


def test_the_ledger_gets_the_classes_of_a_model_before_its_predictions(tmp_path):
    place = tmp_path / "ledger.db"
    target = Target(deployment="churn", revision="churn-a", classes=("0", "1"))
    shipper = Shipper(Spool(tmp_path / "spool"), partial(open_ledger, sqlite_url(place)), [target])
    shipper.start()
    assert shipper.stop(timeout=10)
    with SqliteLedger(place) as ledger:
        ledger.append_predictions([answered("r1")])
        (refusal,) = ledger.take_labels([truth("r1", "left")]).refused
        assert refusal.code == "InvalidLabel"
        assert_message(refusal.reason, "0, 1")


def test_a_ledger_that_accepts_no_classes_still_gets_the_predictions(tmp_path):
    class Earlier(SqliteLedger):
        def declare_targets(self, targets):
            raise LedgerError("404: Not Found")

    spool, place = Spool(tmp_path / "spool"), tmp_path / "ledger.db"
    spool.write([answered("r1")])
    target = Target(deployment="churn", revision="churn-a", classes=("0", "1"))
    shipper = Shipper(spool, partial(Earlier, place), [target])
    shipper.start()
    assert shipper.stop(timeout=10)
    assert (shipper.state.shipped, shipper.state.failures, arrived(place)) == (1, 0, 1)


def test_only_one_shipper_at_a_time_claims_a_segment(tmp_path):
    (segment := tmp_path / "1.blocks").touch()
    with claim_segment(segment) as first, claim_segment(segment) as second:
        assert (first, second) == (True, False)
    with claim_segment(segment) as later:
        assert later
