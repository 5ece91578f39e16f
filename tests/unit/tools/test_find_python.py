"""Under test: tools/find_python.sh, among Pythons that run, that cannot, that lack a part."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[3] / "tools" / "find_python.sh"
WELL = """#!/bin/sh
case "$2" in *ensurepip*) exit {ensurepip} ;; *enable-opt*) exit {optimised} ;; esac
echo "{version} $0"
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
        text = WELL.format(
            version=version, ensurepip=int(not can_make_venv), optimised=int(not optimised)
        )
        return self.has(name or f"python{version}", text)

    def find(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run the script."""
        return subprocess.run(
            [self.bin / "sh", SCRIPT, *arguments],
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    return Machine(tmp_path)


def test_the_newest_comes_first(machine: Machine) -> None:
    old, new = machine.python("3.11"), machine.python("3.13")
    assert machine.find().stdout == f"3.13 {new}\n3.11 {old}\n"
    assert machine.find("--first").stdout == f"{new}\n"


def test_one_that_was_built_with_optimisations_is_taken_before_a_newer_one(
    machine: Machine,
) -> None:
    machine.python("3.13", optimised=False)
    fast = machine.python("3.12")
    answer = machine.find("--first")
    assert (answer.stdout, answer.stderr) == (f"{fast}\n", "")


def test_where_none_was_the_newest_is_taken_and_a_line_says_so(machine: Machine) -> None:
    machine.python("3.11", optimised=False)
    new = machine.python("3.13", optimised=False)
    answer = machine.find("--first")
    assert answer.stdout == f"{new}\n"
    assert answer.stderr.count("\n") == 1
    assert "optimisations" in answer.stderr


def test_a_version_manager_s_empty_promise_is_passed_over(machine: Machine) -> None:
    machine.has("python3.14", SHIM)
    good = machine.python("3.12")
    assert machine.find("--first").stdout == f"{good}\n"


def test_a_version_is_listed_once(machine: Machine) -> None:
    machine.python("3.12")
    machine.python("3.12", name="python3")
    assert len(machine.find().stdout.splitlines()) == 1


def test_a_missing_ensurepip_is_answered_with_the_line_to_type(machine: Machine) -> None:
    machine.python("3.12", can_make_venv=False)
    answer = machine.find("--first")
    assert answer.returncode == 1
    assert "sudo apt-get install python3.12-venv" in answer.stderr


def test_no_python_at_all_is_answered_too(machine: Machine) -> None:
    answer = machine.find("--first")
    assert answer.returncode == 1
    assert "sudo apt-get install python3 python3-venv" in answer.stderr


def test_without_a_python_that_fits_the_first_installer_that_works_gets_one(
    machine: Machine, tmp_path: Path
) -> None:
    machine.has("micromamba", '#!/bin/sh\necho "$@" >&2\n')
    machine.has("uv", "#!/bin/sh\nexit 2\n")
    answer = machine.find("--first", str(tmp_path))
    assert answer.stdout == f"{tmp_path}/interpreter/bin/python3.14\n"
    assert f"-p {tmp_path}/interpreter -c conda-forge python=3.14" in answer.stderr
    machine.has("uv", '#!/bin/sh\necho "$UV_PYTHON_INSTALL_DIR/python"\n')
    assert machine.find("--first", str(tmp_path)).stdout == f"{tmp_path}/interpreter/python\n"


def test_a_python_that_is_too_new_is_named_and_not_taken(machine: Machine) -> None:
    (machine.bin / "python3").symlink_to(sys.executable)
    machine.environment["NEWEST"] = f"3.{sys.version_info.minor - 1}"
    answer = machine.find("--first", "venv")
    assert (answer.returncode, answer.stdout) == (1, "")
    assert f"only Python 3.{sys.version_info.minor}" in answer.stderr
    assert "micromamba" in answer.stderr


def test_make_completes_an_environment_that_was_interrupted_before_its_last_file(
    tmp_path: Path,
) -> None:
    (tmp_path / "tools").mkdir()
    (tmp_path / "tools/find_python.sh").write_text(f"echo '{sys.executable}'\n")
    (tmp_path / ".venv/bin").mkdir(parents=True)
    (python := tmp_path / ".venv/bin/python").write_text("#!/bin/sh\n")  # Its pip answers.
    python.chmod(0o755)
    subprocess.run(
        ["make", "-f", SCRIPT.parents[1] / "Makefile", ".venv/.made"], cwd=tmp_path, check=True
    )
    assert (tmp_path / ".venv/bin/activate").exists()
