"""Under test: tools/find_python.sh, among Pythons that run, that cannot, that lack a part."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[3] / "tools" / "find_python.sh"
WELL = """#!/bin/sh
case "$2" in *ensurepip*) exit {ensurepip} ;; *enable-opt*) exit {optimised} ;; esac
echo "$0"
"""
SHIM = "#!/bin/sh\necho 'not in this version manager' >&2\nexit 127\n"


class Machine:
    """A machine that has only the Pythons a test gives it."""

    def __init__(self, folder: Path) -> None:
        self.bin = folder / "bin"
        self.bin.mkdir()
        for tool in ("sh", "ls", "head", "rm"):
            found = shutil.which(tool)
            assert found is not None
            (self.bin / tool).symlink_to(found)
        self.environment = {"PATH": str(self.bin), "HOME": str(folder)}

    def has(self, name: str, text: str) -> str:
        """Install a script under a name."""
        script = self.bin / name
        script.write_text(text)
        script.chmod(0o755)
        return str(script)

    def python(
        self,
        version: str,
        *,
        can_make_venv: bool = True,
        optimised: bool = True,
        name: str = "",
    ) -> str:
        """Install a Python of a version."""
        text = WELL.format(ensurepip=int(not can_make_venv), optimised=int(not optimised))
        return self.has(name or f"python{version}", text)

    def find(self) -> subprocess.CompletedProcess[str]:
        """Run the script."""
        return subprocess.run(
            [self.bin / "sh", SCRIPT, self.bin.parent],
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_one_that_was_built_with_optimisations_is_preferred(machine):
    machine.python("3.14", optimised=False)
    fast = machine.python("3.14", name="python3")
    answer = machine.find()
    assert (answer.stdout, answer.stderr) == (f"{fast}\n", "")


def test_where_none_was_a_line_says_so(machine):
    slow = machine.python("3.14", optimised=False)
    answer = machine.find()
    assert answer.stdout == f"{slow}\n"
    assert answer.stderr.count("\n") == 1
    assert "optimisations" in answer.stderr


def test_a_version_manager_s_empty_promise_is_passed_over(machine):
    machine.has("python3.14", SHIM)
    good = machine.python("3.14", name="python")
    assert machine.find().stdout == f"{good}\n"


def test_a_missing_ensurepip_is_answered_with_the_line_to_type(machine):
    machine.python("3.14", can_make_venv=False)
    answer = machine.find()
    assert answer.returncode == 1
    assert "ensurepip is missing" in answer.stderr
    assert "sudo apt-get install python3.14-venv" in answer.stderr


def test_no_python_at_all_is_answered_too(machine):
    answer = machine.find()
    assert answer.returncode == 1
    assert "needs CPython 3.14" in answer.stderr


def test_without_a_python_that_fits_the_first_installer_that_works_gets_one(machine, tmp_path):
    machine.has("micromamba", '#!/bin/sh\necho "$@" >&2\n')
    machine.has("uv", "#!/bin/sh\nexit 2\n")
    answer = machine.find()
    assert answer.stdout == f"{tmp_path}/interpreter/bin/python3.14\n"
    assert f"-p {tmp_path}/interpreter -c conda-forge python=3.14" in answer.stderr
    machine.has("uv", '#!/bin/sh\necho "$UV_PYTHON_INSTALL_DIR/python"\n')
    assert machine.find().stdout == f"{tmp_path}/interpreter/python\n"


@pytest.mark.parametrize("distance", [-1, 1])
def test_a_python_of_another_version_is_named_and_not_taken(machine, distance):
    (machine.bin / "python3").symlink_to(sys.executable)
    machine.environment["PYTHONS"] = f"3.{sys.version_info.minor + distance}"
    answer = machine.find()
    assert (answer.returncode, answer.stdout) == (1, "")
    assert f"only Python 3.{sys.version_info.minor}" in answer.stderr
    assert "micromamba" in answer.stderr


def test_make_completes_an_environment_that_was_interrupted_before_its_last_file(
    tmp_path: Path,
) -> None:
    (tmp_path / "examples").symlink_to(SCRIPT.parents[1] / "examples")
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/find_python.sh").write_text(f"echo '{sys.executable}'\n")
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (python := tmp_path / ".venv/bin/python").write_text("#!/bin/sh\n")  # Its pip answers.
    python.chmod(0o755)
    subprocess.run(
        ["make", "-f", SCRIPT.parents[1] / "Makefile", ".venv/.made"], cwd=tmp_path, check=True
    )
    assert (tmp_path / ".venv/bin/activate").exists()
