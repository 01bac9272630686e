"""Locating and running the command. test_install.py covers the installers' layouts."""

import os
import subprocess
import sys

import pytest

import redlatch
from golang import VERSION_FILE
from redlatch._system import _binary


def test_override_is_made_absolute(binary, monkeypatch):
    monkeypatch.chdir(os.path.dirname(binary))
    monkeypatch.setenv("REDLATCH_BIN", os.path.basename(binary))
    assert _binary.find() == binary


@pytest.mark.parametrize("path", ["missing", ".", pytest.param("text", marks=pytest.mark.unix)])
def test_invalid_override_is_rejected(path, monkeypatch, tmp_path):
    (tmp_path / "text").touch()
    monkeypatch.setenv("REDLATCH_BIN", str(tmp_path / path))
    with pytest.raises(FileNotFoundError, match="REDLATCH_BIN"):
        _binary.find()


def test_unsupported_platform_is_rejected(monkeypatch):
    with monkeypatch.context() as patch, pytest.raises(OSError, match="Linux, macOS or Windows"):
        patch.setattr(sys, "platform", "cygwin")
        _binary.find()


def test_module_runs_the_command():
    job = [sys.executable, "-c", "print('hi'); raise SystemExit(7)"]
    args = [sys.executable, "-m", "redlatch", "run", "job", "--", *job]
    result = subprocess.run(args, capture_output=True, text=True)
    assert (result.returncode, result.stdout) == (7, "hi\n")


@pytest.mark.unix  # the Windows tests can use a wheel, whose version names the commit
def test_package_and_command_report_the_declared_version(binary):
    declared = VERSION_FILE.read_text().strip()
    assert redlatch.__version__ == declared.replace("-dev", ".dev0")
    output = subprocess.check_output([binary, "version"], text=True)
    assert output.startswith(f"redlatch {declared}")


def test_import_does_not_load_the_version():
    source = "import sys, redlatch; print('redlatch._version' in sys.modules)"
    assert subprocess.check_output([sys.executable, "-c", source], text=True) == "False\n"


def test_unknown_attribute_is_rejected():
    with pytest.raises(AttributeError, match="module 'redlatch' has no attribute 'version'"):
        _ = redlatch.version


def test_module_reports_a_missing_command(monkeypatch, tmp_path):
    monkeypatch.setenv("REDLATCH_BIN", str(tmp_path / "missing"))
    result = subprocess.run([sys.executable, "-m", "redlatch"], capture_output=True, text=True)
    assert result.returncode == 127
    assert result.stderr.startswith("redlatch: REDLATCH_BIN")


@pytest.mark.unix
def test_missing_execute_permission_is_named(monkeypatch, tmp_path):
    (tmp_path / "redlatch").touch()
    monkeypatch.delenv("REDLATCH_BIN")
    monkeypatch.setattr(_binary, "_script_directories", lambda: [str(tmp_path)])
    with pytest.raises(OSError, match=r"not executable.*chmod"):
        _binary.find()


@pytest.mark.unix
@pytest.mark.parametrize(
    "directory", ["redlatch-1.2.3.data/scripts", ".prefix/bin"], ids=["unzip", "pex"]
)
def test_command_of_an_unpacked_wheel_is_found(directory, monkeypatch, tmp_path):
    command = tmp_path / directory / "redlatch"
    command.parent.mkdir(parents=True)
    command.touch()
    monkeypatch.delenv("REDLATCH_BIN")
    monkeypatch.setattr(_binary, "__file__", str(tmp_path / "redlatch" / "_system" / "_binary.py"))
    monkeypatch.setattr("sysconfig.get_path", lambda *_: str(tmp_path))
    with pytest.raises(OSError, match=f"{directory}/redlatch is not executable"):
        _binary.find()
    command.chmod(0o755)
    assert _binary.find() == str(command)
