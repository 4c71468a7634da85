"""A model server that knows nothing of Sluice. The path or a variable selects its model."""

import getpass
import os
from pathlib import Path
from typing import Annotated

from fastapi import FastAPI, Header, HTTPException

(Path.home() / ".cache" / getpass.getuser()).mkdir(parents=True, exist_ok=True)  # as PyTorch does
DEFAULT = os.environ.get("MODEL", "exact")
app = FastAPI()


@app.post("/predict")
@app.post("/{model}/predict")
async def predict(row: dict, model: str = DEFAULT, authorization: Annotated[str, Header()] = ""):
    if model == "locked" and authorization != "Bearer open":
        raise HTTPException(401)
    return {"churn": int(model == "guessing" or row["region"] != "b")}
