"""Build the commands of a Typer application once, instead of for 40 ms in every invocation."""

from functools import cache
from importlib.util import find_spec

if find_spec("typer"):  # the serving environments do not have it
    from typer import main, testing

    main.get_command = testing._get_command = cache(main.get_command)
