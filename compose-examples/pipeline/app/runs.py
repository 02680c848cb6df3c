"""The files of a run, which its steps pass to each other in a volume."""

import os
import pathlib
import uuid

import numpy as np

FOLDER = pathlib.Path("/runs", os.environ["RUN"])
# A link to the run whose model is deployed.
LIVE = pathlib.Path("/runs/live")


def save(name: str, **arrays: np.ndarray) -> None:
    """Writes a file of this run atomically. An existing one stays, so a repeated step cannot change a live model."""
    if (FOLDER / name).exists():
        return
    FOLDER.mkdir(exist_ok=True)
    new = FOLDER / f"{uuid.uuid4()}.npz"
    np.savez(new, **arrays)
    new.replace(FOLDER / name)
