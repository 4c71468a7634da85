"""The kinds of source. Each module here is the `SourceKind` of its name, and has `list_table`."""
