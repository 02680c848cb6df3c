"""Magika, Google's ONNX model for file types. Replace this file to serve another model."""

import pathlib
import tempfile

from magika import Magika


class Model:
    def __init__(self) -> None:
        self.magika = Magika()
        self.name: str = self.magika.get_model_name()
        # The first prediction is slow, and shows that the model works.
        self.predict([pathlib.Path(__file__).read_bytes()])

    def predict(self, contents: list[bytes]) -> list[dict[str, object]]:
        # Magika only takes a batch as files. /tmp is in memory.
        with tempfile.TemporaryDirectory() as folder:
            paths = [pathlib.Path(folder, str(n)) for n in range(len(contents))]
            for path, content in zip(paths, contents):
                path.write_bytes(content)
            results = self.magika.identify_paths(paths)
        return [
            {"type": result.output.label, "score": round(result.score, 3), "model": self.name} for result in results
        ]
