"""Step 1: splits the data. SAMPLES stands for a collection of labelled images that grows over time."""

import os

import runs
from sklearn.datasets import load_digits
from sklearn.model_selection import train_test_split


def main() -> None:
    images, labels = load_digits(return_X_y=True)
    # All runs have the same test images, and none is trained on them.
    images, test_images, labels, test_labels = train_test_split(images, labels, test_size=360, random_state=0)
    n_samples = len(images) if os.environ["SAMPLES"] == "all" else int(os.environ["SAMPLES"])
    runs.save("train.npz", images=images[:n_samples], labels=labels[:n_samples])
    runs.save("test.npz", images=test_images, labels=test_labels)
    print(f"prepared {len(images[:n_samples])} images for training and {len(test_images)} for testing")


if __name__ == "__main__":
    main()
