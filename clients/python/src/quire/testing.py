"""A real broker for tests. The pytest fixtures in quire.pytest_plugin use it, and so can other frameworks."""

import os
import re
import shutil
import subprocess
import time
from pathlib import Path
from typing import Self

_START_TIMEOUT = 60


def _find_program() -> str:
    name = os.environ.get("QUIRE") or "quire"
    if (program := shutil.which(name)) is None:
        raise FileNotFoundError(f"the program {name} was not found: install Quire, or set QUIRE to the path of `quire`")
    return os.path.abspath(program)


def _environment() -> dict[str, str]:
    """Leave out Quire's own variables, which could make a test's broker or command use a real cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith("QUIRE_")}


class Broker:
    """A `quire serve` process on free loopback ports, which is ready when the constructor returns.

    The program is the one that the environment variable QUIRE names, or else `quire` on the PATH. Its data and its log
    are in `directory`, and `flags` are added to its command line. Use it in `with`, or call `kill`.
    """

    def __init__(self, directory: str | os.PathLike[str], *flags: str) -> None:
        self.directory, self.flags = Path(directory), flags
        self.listen = self.http = "127.0.0.1:0"
        self._program = _find_program()
        self.start()

    @property
    def url(self) -> str:
        """The address for a client. With the flag --secure, it is the administrator's credential URL."""
        credentials = self.directory / "data" / "admin-url"
        return credentials.read_text().strip() if credentials.exists() else f"http://{self.http}"

    def start(self) -> None:
        """Start the broker again after `kill`, with the same data and ports."""
        self.directory.mkdir(parents=True, exist_ok=True)
        log = self.directory / "log"
        command = [self._program, "serve", "--data", str(self.directory / "data")]
        command += ["--listen", self.listen, "--http", self.http, *self.flags]
        with log.open("wb") as output:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, env=_environment()
            )
        try:
            addresses = self._wait_until_ready(log)
        except BaseException:
            self.kill()
            raise
        self.listen, self.http = addresses["listen"], addresses["http"]

    def kill(self) -> None:
        """End the process at once, as a crash would."""
        self.process.kill()
        self.process.wait()

    def run(self, *args: str) -> str:
        """Run a command of the `quire` program against this broker, and return its output."""
        address = self.url if self.url.startswith("quire://") else self.listen
        environment = {**_environment(), "QUIRE_ADDR": address}
        done = subprocess.run([self._program, *args], capture_output=True, text=True, env=environment)
        if done.returncode != 0:
            raise RuntimeError(f"the command failed with status {done.returncode}: {done.stderr.strip()}")
        return done.stdout.strip()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def _wait_until_ready(self, log: Path) -> dict[str, str]:
        deadline = time.monotonic() + _START_TIMEOUT
        while not (ready := re.search(r"^quire ready(.*)\n", log.read_text(errors="replace"), re.MULTILINE)):
            if self.process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"the broker did not start: {log.read_text(errors='replace')[-2000:].strip()}")
            time.sleep(0.01)
        return dict(re.findall(r" (\w+)=(\S+)", ready[1]))
