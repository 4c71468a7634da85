"""Train models, roll them out safely, and request predictions.

The public names are listed in `__init__.pyi`. Each is imported on first use, so that importing
this package loads neither pandas nor MLflow.
"""

import lazy_loader

__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
