"""The kinds of source. Each `SourceKind` has a module of its name with a `list_table` function."""
