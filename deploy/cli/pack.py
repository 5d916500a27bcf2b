"""Packs `fanfare-cli` for npm and PyPI, from the binary of each release archive in a directory.

Run: python3 deploy/cli/pack.py DIR [BINARIES]

BINARIES has binaries for macOS and Windows, as TRIPLE/fanfare or TRIPLE/fanfare.exe. Their archives are written to DIR
first, which needs cargo for the licences. REPOSITORY and SOURCE_DATE_EPOCH are those of deploy/release.
"""

import base64
import gzip
import hashlib
import io
import json
import os
import re
import stat
import subprocess
import sys
import tarfile
import tempfile
import time
import zipfile
from dataclasses import dataclass
from pathlib import Path

from sources import ROOT, copy_sources

HERE = Path(__file__).resolve().parent
VERSION = re.findall(r'^version = "(.*)"', (ROOT / "Cargo.toml").read_text("utf-8"), re.MULTILINE)[0]
MODIFIED = int(os.environ.get("SOURCE_DATE_EPOCH") or time.time())
LICENCE = "MIT OR Apache-2.0"
OWN_LICENCES = ("LICENSE-APACHE", "LICENSE-MIT")
LICENCES = (*OWN_LICENCES, "LICENCES.txt")
EXECUTABLES = ("fanfare", "fanfare.exe")
SUMMARY = "The fanfare push server and its commands, for development and tests"
README = f"""# fanfare-cli

{SUMMARY}. `fanfare dev` starts a local cluster, and
`fanfare --help` lists the other commands. The library for applications is `fanfare-client`.
"""

Files = dict[str, bytes]


@dataclass(frozen=True)
class Platform:
    """A platform's names in the release, in npm and in the tag of a wheel."""

    release: str
    npm: str
    wheel: str

    @property
    def binary(self) -> str:
        return "fanfare.exe" if self.release.startswith("windows") else "fanfare"

    @property
    def folder(self) -> str:
        return f"fanfare-{VERSION}-{self.release}"

    @property
    def archive(self) -> str:
        return self.folder + (".zip" if self.release.startswith("windows") else ".tar.gz")


# By the beginning of Rust's target. The version of macOS is MACOSX_DEPLOYMENT_TARGET in the workflow.
PLATFORMS = {
    "x86_64-unknown-linux": Platform("linux-x86_64", "linux-x64", "manylinux_2_{glibc}_x86_64"),
    "aarch64-unknown-linux": Platform("linux-aarch64", "linux-arm64", "manylinux_2_{glibc}_aarch64"),
    "x86_64-apple-darwin": Platform("macos-x86_64", "darwin-x64", "macosx_11_0_x86_64"),
    "aarch64-apple-darwin": Platform("macos-aarch64", "darwin-arm64", "macosx_11_0_arm64"),
    "x86_64-pc-windows": Platform("windows-x86_64", "win32-x64", "win_amd64"),
}


def mode(name: str, data: bytes) -> int:
    return 0o755 if name.rpartition("/")[2] in EXECUTABLES or data.startswith(b"#!") else 0o644


def below(folder: str, files: Files) -> Files:
    return {f"{folder}/{name}": data for name, data in files.items()}


def write_archive(path: Path, files: Files) -> None:
    if path.suffix in (".zip", ".whl"):
        with zipfile.ZipFile(path, "w") as archive:
            for name, data in files.items():
                entry = zipfile.ZipInfo(name, time.gmtime(MODIFIED)[:6])
                entry.external_attr = (stat.S_IFREG | mode(name, data)) << 16
                archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    else:
        with gzip.GzipFile(path, "wb", compresslevel=6, mtime=0) as out, tarfile.open(fileobj=out, mode="w") as tar:
            for name, data in files.items():
                member = tarfile.TarInfo(name)
                member.size, member.mode, member.mtime = len(data), mode(name, data), MODIFIED
                tar.addfile(member, io.BytesIO(data))
    print(path)


def read_archive(path: Path) -> Files:
    if path.suffix == ".zip":
        with zipfile.ZipFile(path) as archive:
            return {name: archive.read(name) for name in archive.namelist()}
    with tarfile.open(path) as tar:
        return {member.name: file.read() for member in tar if member.isfile() and (file := tar.extractfile(member))}


def archive_binary(built: Path, into: Path) -> None:
    """Writes the release archive for the directory of one target."""
    platform = PLATFORMS.get("-".join(built.name.split("-")[:3]))
    if platform is None or platform.release.startswith("linux"):
        sys.exit(f"{built} must be named after a target for macOS or Windows, such as aarch64-apple-darwin")
    with tempfile.TemporaryDirectory() as scratch:
        copy_sources(Path(scratch))
        paths = sorted(Path(scratch).rglob("*"))
        files = {path.relative_to(scratch).as_posix(): path.read_bytes() for path in paths if path.is_file()}
    files[platform.binary] = (built / platform.binary).read_bytes()
    files["LICENCES.txt"] = subprocess.check_output([sys.executable, "-Xutf8", "deploy/licences", built.name], cwd=ROOT)
    write_archive(into / platform.archive, below(platform.folder, files))


def write_npm(name: str, fields: dict[str, object], files: Files, into: Path) -> None:
    manifest = {"name": name, "version": VERSION, "description": SUMMARY, "license": LICENCE, **fields}
    # npm accepts a workflow's upload only if the package names that workflow's repository.
    if repository := os.environ.get("REPOSITORY"):
        manifest["repository"] = {"type": "git", "url": f"git+{repository}.git"}
    texts = {"package.json": json.dumps(manifest, indent=2).encode(), "README.md": README.encode()}
    write_archive(into / f"{name}-{VERSION}.tgz", below("package", texts | files))


def write_npm_binary(platform: Platform, files: Files, into: Path) -> None:
    system, cpu = platform.npm.split("-")
    # Yarn would otherwise keep the binary in a zip file, from which it cannot run.
    fields: dict[str, object] = {"os": [system], "cpu": [cpu], "preferUnplugged": True}
    if system == "linux":
        fields["libc"] = ["glibc"]
    write_npm(f"fanfare-cli-{platform.npm}", fields, files, into)


def write_npm_launcher(platforms: list[Platform], into: Path) -> None:
    paths = [HERE / "launcher.cjs", HERE / "index.cjs", HERE / "index.d.ts", *(ROOT / name for name in OWN_LICENCES)]
    fields: dict[str, object] = {
        "bin": {"fanfare": "launcher.cjs"},
        "main": "index.cjs",
        "types": "index.d.ts",
        "engines": {"node": ">=20"},
        "optionalDependencies": {f"fanfare-cli-{platform.npm}": VERSION for platform in platforms},
    }
    write_npm("fanfare-cli", fields, {path.name: path.read_bytes() for path in paths}, into)


def write_wheel(platform: Platform, files: Files, into: Path) -> None:
    binary = files[platform.binary]
    # pip knows no tag for ARM64 before glibc 2.17.
    glibc = max([17, *map(int, re.findall(rb"GLIBC_2\.(\d+)", binary))])
    stem, tag = f"fanfare_cli-{VERSION}", f"py3-none-{platform.wheel.format(glibc=glibc)}"
    info = f"{stem}.dist-info"
    metadata = [
        "Metadata-Version: 2.4",
        "Name: fanfare-cli",
        f"Version: {VERSION}",
        f"Summary: {SUMMARY}",
        f"License-Expression: {LICENCE}",
        *(f"License-File: {name}" for name in LICENCES),
        "Description-Content-Type: text/markdown",
        "",
        README,
    ]
    wheel = {
        f"{stem}.data/scripts/{platform.binary}": binary,
        **{f"{info}/licenses/{name}": files[name] for name in LICENCES},
        f"{info}/METADATA": "\n".join(metadata).encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: fanfare\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    }
    record = ""
    for name, data in wheel.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
        record += f"{name},sha256={digest},{len(data)}\n"
    wheel[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    write_archive(into / f"{stem}-{tag}.whl", wheel)


def main(into: Path, binaries: Path | None = None) -> None:
    into.mkdir(parents=True, exist_ok=True)
    for built in sorted(binaries.iterdir()) if binaries else []:
        archive_binary(built, into)
    platforms = [platform for platform in PLATFORMS.values() if (into / platform.archive).exists()]
    if not platforms:
        sys.exit(f"{into} has no archive of version {VERSION}: run deploy/package first")
    for platform in platforms:
        archived = read_archive(into / platform.archive)
        files = {name: archived[f"{platform.folder}/{name}"] for name in (platform.binary, *LICENCES)}
        write_npm_binary(platform, files, into)
        write_wheel(platform, files, into)
    write_npm_launcher(platforms, into)


if __name__ == "__main__":
    if len(sys.argv) not in (2, 3) or sys.argv[1].startswith("-"):
        sys.exit(__doc__)
    main(*map(Path, sys.argv[1:]))
