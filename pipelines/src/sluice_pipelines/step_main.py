"""The program that runs one step on this machine. Its argument is an encoded `StepCall`."""

import json
import logging
import sys
import traceback

from sluice_components.step_failure import is_outage

from sluice_pipelines.step_call import FAILURE_MARK, StepCall, describe_exception


def main(call: str) -> int:
    """Run the step, and return the exit status."""
    logging.basicConfig(level=logging.INFO, format="%(levelname)s %(name)s: %(message)s")
    try:
        StepCall.decode(call).execute()
    except Exception as error:  # noqa: BLE001 - the runner reports it
        sys.stdout.flush()
        traceback.print_exc()
        report = [is_outage(error), *describe_exception(error)]
        sys.stderr.write(f"\n{FAILURE_MARK}{json.dumps(report)}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
