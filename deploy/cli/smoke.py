"""Installs this platform's `fanfare-cli` packages in empty projects, runs `dev`, and stops it in every way.

Run: python3 deploy/cli/smoke.py DIR        on Linux, macOS or Windows, with the files of pack.py. It uses no registry
"""

import json
import os
import select
import shutil
import signal
import socket
import subprocess
import sys
import tarfile
import tempfile
import time
import zipfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

WINDOWS = os.name == "nt"
# Only a failure waits this long, so it allows for a very busy machine.
TIMEOUT = 120
PEER, EDGE, GRPC, OPS = 7070, 8080, 9090, 9100

Command = list[str | Path]
Process = subprocess.Popen[bytes]


def run(*command: str | Path, code: int = 0, stdin: str = "") -> str:
    result = subprocess.run(command, input=stdin, capture_output=True, encoding="utf-8", timeout=TIMEOUT, check=False)
    assert result.returncode == code, result
    return (result.stderr if code else result.stdout).strip()


def until(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"still waiting for {what}"
        time.sleep(0.1)


def is_free(offset: int) -> bool:
    with ExitStack() as stack:
        try:
            for port in (PEER, EDGE, GRPC, OPS):
                stack.enter_context(socket.create_server(("127.0.0.1", port + offset)))
        except OSError:
            return False
    return True


def parents() -> dict[int, int]:
    """Maps each running process to its parent."""
    rows = map(str.split, run("ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "stat=").splitlines())
    return {int(pid): int(parent) for pid, parent, state in rows if not state.startswith("Z")}


def family(pid: int, table: dict[int, int]) -> set[int]:
    return {pid}.union(*(family(child, table) for child, parent in table.items() if parent == pid))


@contextmanager
def dev(fanfare: Command) -> Iterator[Process]:
    """Runs `dev` and passes a message through it. After the block, which must stop it, no process may remain."""
    # The other tests take lower ports.
    offset = next(filter(is_free, range(12000, 13000)))
    os.environ["FANFARE_URL"] = f"http://127.0.0.1:{EDGE + offset}"
    os.environ["FANFARE_GRPC"] = f"http://127.0.0.1:{GRPC + offset}"
    log = Path("dev.log")
    with log.open("wb") as output:
        command = [*fanfare, "dev", "--fresh", "--nodes=1", f"--port-offset={offset}"]
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True
        )
    try:
        until("the node", lambda: b"fanfare is up" in log.read_bytes() or process.poll() is not None)
        assert process.poll() is None, log.read_bytes()
        run(*fanfare, "pub", "news", stdin="hello\n")
        assert "hello" in run(*fanfare, "sub", "news", "--from=earliest", "--count=1")
        # Windows has no `ps`, so there only the ports show that the node has ended.
        started = set() if WINDOWS else family(process.pid, parents())
        yield process
        process.wait(TIMEOUT)
        until(f"the end of the processes {started}", lambda: not started or started.isdisjoint(parents()))
        until("the ports", lambda: is_free(offset))
    finally:
        process.kill()


def check_prompt(fanfare: Command) -> None:
    """A question reaches the terminal although stderr is redirected."""
    import pty  # Windows cannot import it.

    pid, terminal = pty.fork()
    if pid == 0:
        os.execvp("sh", ["sh", "-c", 'exec "$@" topic delete news 2>errors.log', "sh", *map(str, fanfare)])
    with open(terminal, "r+b", buffering=0) as screen:
        screen.write(b"n\n")
        shown = b""
        # Linux reports the end of a terminal's output as an error.
        with suppress(OSError):
            while select.select([screen], [], [], TIMEOUT)[0] and (text := screen.read(1024)):
                shown += text
    os.waitpid(pid, 0)
    errors = Path("errors.log").read_text()
    assert b"Continue?" in shown and "nothing was changed" in errors, (shown, errors)


def check_command(fanfare: Command) -> None:
    assert "no such command" in run(*fanfare, "no such command", code=2)
    with dev(fanfare) as process:
        process.kill()
    if WINDOWS:
        return
    # Ctrl-C goes to the whole group.
    for send, number in ((os.kill, signal.SIGTERM), (os.kill, signal.SIGINT), (os.killpg, signal.SIGINT)):
        with dev(fanfare) as process:
            send(process.pid, number)
        assert process.returncode == 0, f"{number.name} gave the exit code {process.returncode}"
    with dev(fanfare) as process:
        check_prompt(fanfare)
        os.killpg(process.pid, signal.SIGKILL)


def check_scripts() -> None:
    """A command ends with `npm run`, unless the script has put it in the background."""
    scripts = {
        "front": "true && fanfare 2>&1",
        "back": "fanfare sub news --from=earliest --count=2 >received 2>&1 & "
        "until grep -q hello received; do sleep 0.1; done",
    }
    Path("package.json").write_text(json.dumps({"scripts": scripts}))
    npm: Command = ["npm", "--offline", "--silent", "run"]
    with dev([*npm, "front", "--"]) as process:
        Path("received").touch()
        run(*npm, "back")
        run(*npm, "front", "--", "pub", "news", "later")
        until("the subscriber in the background", lambda: "later" in Path("received").read_text())
        process.terminate()


def check_npm(release: Path) -> None:
    platform = run("node", "-p", "process.platform + '-' + process.arch")
    npm = [shutil.which("npm") or "npm", "--offline", "--ignore-scripts", "--cache=cache"]
    fanfare: Command = ["node", "node_modules/fanfare-cli/launcher.cjs"] if WINDOWS else ["node_modules/.bin/fanfare"]
    Path("package.json").write_text("{}")
    run(*npm, "install", "--no-save", *release.glob("fanfare-cli-[0-9]*.tgz"))
    assert f"fanfare-cli-{platform} is missing" in run(*fanfare, "dev", "--help", code=1)
    run(*npm, "install", "--save-optional", *release.glob("fanfare-cli-*.tgz"))
    run(*npm, "ci")
    path = run("node", "--input-type=module", "-e", "import { binaryPath } from 'fanfare-cli'; console.log(binaryPath)")
    assert run(path, "--version").startswith("fanfare")
    assert Path(path).with_name("LICENCES.txt").exists()
    check_command(fanfare)
    if not WINDOWS:
        for send, number in ((os.kill, signal.SIGTERM), (os.killpg, signal.SIGINT)):
            with dev(["npx", "--offline", "fanfare-cli"]) as process:
                send(process.pid, number)
        check_scripts()


def check_wheel(release: Path) -> None:
    run(sys.executable, "-m", "venv", "venv")
    scripts = Path("venv", "Scripts" if WINDOWS else "bin").resolve()
    run(scripts / "pip", "install", "--no-index", "--find-links", release, "fanfare-cli")
    check_command([scripts / "fanfare"])


def check_archives(release: Path) -> None:
    """The manual installs the libraries and the examples from any platform's archive."""
    for path in release.glob("fanfare-[0-9]*"):
        if "-image-" in path.name:
            continue
        with zipfile.ZipFile(path) if path.suffix == ".zip" else tarfile.open(path) as archive:
            names = archive.namelist() if isinstance(archive, zipfile.ZipFile) else archive.getnames()
        needed = {"clients/js/package.json", "clients/go/go.mod", "examples/support-desk/start", "deploy/compose.yaml"}
        missing = needed - {name.partition("/")[2] for name in names}
        assert not missing, f"{path.name} lacks {missing}"


def main(release: Path) -> None:
    check_archives(release)
    # A node would take these for its settings.
    for name in [name for name in os.environ if name.startswith("FANFARE_")]:
        del os.environ[name]
    for name, check in (("npm package", check_npm), ("wheel", check_wheel)):
        with tempfile.TemporaryDirectory(prefix="empty project ", ignore_cleanup_errors=True) as project:
            os.chdir(project)
            check(release)
            os.chdir(release)
        print(f"{name}: runs `dev`, and leaves no process")


if __name__ == "__main__":
    if len(sys.argv) != 2 or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())
