"""Train models, roll them out safely, and request predictions.

    import sluice

    run = sluice.train(df, target="Churn", name="churn")
    client = sluice.Client()  # local mode, or Client(namespace=...) for a cluster
    client.deploy(run.model).wait()
    result = client.predict("churn", df.head())
    client.label(result.request_id, df["Churn"])

Start with `help(sluice.compare)`, `help(sluice.train)` and `help(sluice.Client)`. All exceptions
derive from `SluiceError`.
"""

import lazy_loader

# The public names are listed in `__init__.pyi`. Each is imported on first use, so that importing
# this package loads neither pandas nor MLflow.
__getattr__, __dir__, __all__ = lazy_loader.attach_stub(__name__, __file__)
