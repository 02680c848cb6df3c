"""A trained model, for both the evaluation and the service."""

import io

import numpy as np


class Model:
    def __init__(self, file: bytes) -> None:
        self.arrays = dict(np.load(io.BytesIO(file)))
        self.run = str(self.arrays["run"])

    def predict(self, images: np.ndarray) -> np.ndarray:
        """Returns the digit in each image. An image is a row of 64 pixels from 0 to 16."""
        scores = images @ self.arrays["weights"].T + self.arrays["bias"]
        return self.arrays["digits"][scores.argmax(axis=1)]
