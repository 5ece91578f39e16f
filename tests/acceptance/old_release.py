"""The sources of the releases that rings are upgraded from, taken from the repository's history."""

import io
import subprocess
import tarfile
from pathlib import Path

from tests.process.kit.up_process import ROOT

RELEASE_0_1 = "060e0a0"
RELEASE_0_2 = "95f00597"
RELEASE_0_3 = "5005d236"
RELEASE_0_4 = "7092583a"
RELEASE_0_5 = "3cace46c"
RELEASE_0_6 = "be06431f"
RELEASE_0_7 = "5e4a41a7"
RELEASE_0_8 = "a09223ba"
RELEASE_0_9 = "69f354f0"
RELEASE_0_10 = "81fac180"
RELEASE_0_11 = "ea9521ff"
RELEASE_0_12 = "44c54a7d"
RELEASE_0_13 = "1b7ba690"
RELEASE_0_14 = "f1a2eeab"
PREVIOUS = (0, 14)


def is_in_history(commit: str) -> bool:
    asked = ["git", "-C", str(ROOT), "cat-file", "-e", f"{commit}^{{commit}}"]
    return subprocess.run(asked, capture_output=True, check=False).returncode == 0


def sources(folder: Path, commit: str) -> Path:
    """Unpack a commit's sources below a folder; return what belongs on PYTHONPATH."""
    archive = ["git", "-C", str(ROOT), "archive", commit, "src"]
    packed = subprocess.run(archive, capture_output=True, check=True).stdout
    with tarfile.open(fileobj=io.BytesIO(packed)) as files:
        files.extractall(folder / commit)
    return folder / commit / "src"
