"""The signatures of all commands, which `--help` and shell completion must load quickly.

Each command imports its implementation when it runs, so these modules import only typer and enums.
"""
