"""Trains a model, stores its folder once, and loads it on three machines, each at another node."""

import subprocess
import sys
import tempfile
from pathlib import Path

from anel.testing import cluster
from examples.model_share.load import ANEL
from examples.model_share.model import train_on_lecture

PATH = "models/language"
TEXTS = ("Each node answers every request.", "Cada nó responde a todos os pedidos.")


def main() -> None:
    """Play all of it on a ring of its own."""
    with tempfile.TemporaryDirectory() as name, cluster(3) as ring:
        folder = Path(name)
        train_on_lecture(folder / "new")
        nodes = ["{}:{}".format(*node.address("http")) for node in ring.nodes]
        print(f"storing {PATH} at node 0", flush=True)
        put = [ANEL, "files", "put", str(folder / "new"), PATH, "--contact", nodes[0]]
        subprocess.run(put, check=True)
        for number, node in enumerate(nodes):
            print(f"machine {number} loads it from node {number}", flush=True)
            cache = str(folder / f"machine{number}")
            words = ["-m", "examples.model_share.load", node, PATH, cache, *TEXTS]
            subprocess.run([sys.executable, *words], check=True)


if __name__ == "__main__":
    main()
