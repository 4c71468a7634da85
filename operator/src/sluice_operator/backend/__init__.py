"""The backends that serve models: `local`, `kubernetes` and `seldon`.

The modules beside them are the interface of the cluster backends, and the code that they share.
"""
