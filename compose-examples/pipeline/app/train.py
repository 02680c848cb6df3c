"""Step 2: trains a classifier. The model is saved as plain arrays, because loading a pickle can run code."""

import numpy as np
import runs
from sklearn.linear_model import LogisticRegression


def main() -> None:
    data = np.load(runs.FOLDER / "train.npz")
    model = LogisticRegression(max_iter=2000).fit(data["images"], data["labels"])
    arrays = {"weights": model.coef_, "bias": model.intercept_, "digits": model.classes_}
    runs.save("model.npz", run=np.array(runs.FOLDER.name), **arrays)
    print(f"trained on {len(data['images'])} images")


if __name__ == "__main__":
    main()
