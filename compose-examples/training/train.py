"""Trains a neural network on handwritten digits. In each epoch, every worker learns from its share of the images, and
then all average their weights."""

import os
import time

import checkpoint
import numpy as np
from gang import RANK, WORLD_SIZE, Gang
from sklearn.datasets import load_digits
from sklearn.model_selection import train_test_split
from sklearn.neural_network import MLPClassifier

EPOCHS = int(os.environ["EPOCHS"])


def with_shifts(images: np.ndarray, labels: np.ndarray) -> tuple[np.ndarray, np.ndarray]:
    """Returns each image nine times: as it is, and moved by a pixel in each direction."""
    padded = np.pad(images.reshape(-1, 8, 8), ((0, 0), (1, 1), (1, 1)))
    shifted = [padded[:, y : y + 8, x : x + 8].reshape(-1, 64) for y in range(3) for x in range(3)]
    return np.concatenate(shifted), np.tile(labels, len(shifted))


def weights_of(model: MLPClassifier) -> np.ndarray:
    return np.concatenate([layer.ravel() for layer in model.coefs_ + model.intercepts_])


def set_weights(model: MLPClassifier, weights: np.ndarray) -> None:
    for layer in model.coefs_ + model.intercepts_:
        layer.flat, weights = weights[: layer.size], weights[layer.size :]


def main() -> None:
    images, labels = load_digits(return_X_y=True)
    images, test_images, labels, test_labels = train_test_split(
        (images / 16).astype(np.float32), labels, test_size=0.2, stratify=labels, random_state=0
    )
    images, labels = with_shifts(images, labels)
    # Without momentum, the weights are the whole state: a run that was interrupted ends with the same model.
    model = MLPClassifier((256, 128), solver="sgd", learning_rate_init=0.1, momentum=0, batch_size=32, random_state=0)
    model.set_params(shuffle=False).partial_fit(images[:32], labels[:32], classes=range(10))  # Allocates the weights.

    gang = Gang()
    saved = checkpoint.load() if RANK == 0 else None
    n_done, weights = saved or (0, weights_of(model))
    n_done = int(gang.broadcast(np.array([n_done]))[0])
    set_weights(model, gang.broadcast(weights))
    print(f"rank {RANK} of {WORLD_SIZE} starts after epoch {n_done}")

    began = time.monotonic()
    for epoch in range(n_done + 1, EPOCHS + 1):
        share = np.random.default_rng(epoch).permutation(len(images))[RANK::WORLD_SIZE]
        model.partial_fit(images[share], labels[share])
        set_weights(model, gang.average(weights_of(model)))
        if RANK == 0:
            checkpoint.save(epoch, weights_of(model))
            print(f"saved epoch {epoch}")
    if RANK == 0:
        seconds, accuracy = time.monotonic() - began, model.score(test_images, test_labels)
        print(f"finished: workers={WORLD_SIZE} seconds={seconds:.1f} accuracy={accuracy:.4f}")


if __name__ == "__main__":
    main()
