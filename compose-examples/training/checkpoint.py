"""Saves and loads the state of a run."""

import os
import pathlib

import numpy as np

FILE = pathlib.Path("/checkpoints", f"{os.environ['RUN']}.npz")


def save(n_epochs: int, weights: np.ndarray) -> None:
    """Replaces the checkpoint atomically, so that a power cut leaves either the old one or the new one."""
    new = FILE.with_suffix(".new")
    with new.open("wb") as file:
        np.savez(file, n_epochs=n_epochs, weights=weights)
        file.flush()
        os.fsync(file.fileno())
    new.replace(FILE)


def load() -> tuple[int, np.ndarray] | None:
    """Returns the number of finished epochs and the weights, or `None` for a new run."""
    if not FILE.exists():
        return None
    with np.load(FILE) as saved:
        return int(saved["n_epochs"]), saved["weights"]
