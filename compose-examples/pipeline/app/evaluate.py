"""Step 3: compares the new model with the live one, and writes the verdict. A worse model is not an error."""

import pathlib

import numpy as np
import runs
from model import Model


def accuracy(run: pathlib.Path) -> float:
    test = np.load(runs.FOLDER / "test.npz")
    model = Model((run / "model.npz").read_bytes())
    return float(np.mean(model.predict(test["images"]) == test["labels"]))


def main() -> None:
    new = accuracy(runs.FOLDER)
    if runs.LIVE.exists():
        live = accuracy(runs.LIVE)
        verdict = f"{'better' if new > live else 'not better'}: accuracy {new:.3f}, live model {live:.3f}"
    else:
        runs.LIVE.symlink_to(runs.FOLDER.name)
        verdict = f"first model: accuracy {new:.3f}"
    (runs.FOLDER / "verdict").write_text(f"{verdict}\n")
    print(verdict)


if __name__ == "__main__":
    main()
