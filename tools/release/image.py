#!/usr/bin/env python3
"""Makes images as archives, where there is no docker to build them:

    tools/release/image.py ARCHIVE NAME[,NAME...] --lifeboat BINARY [--licences FILE]
    tools/release/image.py ARCHIVE NAME[,NAME...] PROGRAM... [--libraries-of BINARY]

The first is that of deploy/docker/Dockerfile: the binary, its licences and CA certificates, the same user and command. The other has the
programs on its path, with the libraries that they ask for, and does nothing by itself; a busybox brings all its tools.
--libraries-of adds the libraries of a binary that is copied into the container when it runs.
"""
import argparse
import hashlib
import io
import json
import os
import re
import subprocess
import tarfile

CERTIFICATES = "/etc/ssl/certs/ca-certificates.crt"

# Longer than any test; busybox knows no "infinity".
SLEEP = ["sleep", "2147483647"]


def entry(name, mode, content=None, link=None):
    info = tarfile.TarInfo(name.lstrip("/"))
    info.mode = mode
    if link:
        info.type, info.linkname = tarfile.SYMTYPE, link
    elif content is None:
        info.type = tarfile.DIRTYPE
    else:
        info.size = len(content)
    return info, io.BytesIO(content or b"")


def archive(entries):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w", format=tarfile.PAX_FORMAT) as tar:
        for info, content in entries:
            tar.addfile(info, content)
    return buffer.getvalue()


def read(path):
    with open(path, "rb") as file:
        return file.read()


def said_by(*command):
    return subprocess.run(command, check=False, capture_output=True, text=True).stdout


def architecture_of(path: str) -> str:
    """Reads e_machine in the ELF header."""
    with open(path, "rb") as file:
        return {62: "amd64", 183: "arm64"}[int.from_bytes(file.read(20)[18:], "little")]


def loader_of(path: str) -> list[str]:
    """ldd omits the loader of a position-independent program that needs no library."""
    with open(path, "rb") as file:
        return re.findall(r"/lib\w*/ld-linux[\w.-]+", file.read(4096).decode("latin-1"))


def libraries_of(files: list[str]) -> list[str]:
    libraries = {library for file in files for library in re.findall(r"/\S+\.so\S*", said_by("ldd", file))}
    return sorted(libraries.union(*map(loader_of, files)))


def library_in_image(library: str) -> str:
    """An image has no ld.so.cache, so a compiler's own libraries must go where the loader searches."""
    return library if library.startswith(("/lib", "/usr/lib")) else f"/usr/lib/{os.path.basename(library)}"


def lifeboat(binary, licences):
    yield entry("lifeboat", 0o755, read(binary))
    yield entry("licences.txt", 0o644, read(licences))
    # The spool and the daemon's state, writable by any user.
    yield from (entry(name, 0o755) for name in (".local", ".local/state"))
    yield from (entry(name, 0o1777) for name in ("tmp", ".local/state/lifeboat"))
    # The released binary is static and has none; the one that the tests build has.
    yield from (entry(library_in_image(library), 0o755, read(library)) for library in libraries_of([binary]))
    if os.path.exists(CERTIFICATES):
        yield from (entry(name, 0o755) for name in ("etc", "etc/ssl", "etc/ssl/certs"))
        yield entry(CERTIFICATES, 0o644, read(CERTIFICATES))


def programs(files, guests):
    yield entry("tmp", 0o1777)
    libraries = libraries_of(files + guests)
    for file in [*files, *libraries]:
        name = library_in_image(file) if file in libraries else f"bin/{os.path.basename(file)}"
        yield entry(name, 0o755, read(file))
        if os.path.basename(file) == "busybox":
            tools = said_by(file, "--list").split()
            yield from (entry(f"bin/{tool}", 0o777, link="busybox") for tool in tools if tool != "busybox")


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("archive")
    parser.add_argument("names")
    parser.add_argument("--lifeboat")
    parser.add_argument("--licences", default=os.path.join(os.path.dirname(__file__), "../../LICENSE"))
    parser.add_argument("--libraries-of", action="append", default=[])
    parser.add_argument("programs", nargs="*")
    arguments = parser.parse_args()
    if arguments.lifeboat:
        content = archive(lifeboat(arguments.lifeboat, arguments.licences))
        command = {
            "User": "65532:65532",
            "Entrypoint": ["/lifeboat"],
            "Cmd": ["serve", "--config", "/etc/lifeboat/lifeboat.yaml"],
        }
    else:
        content = archive(programs(arguments.programs, arguments.libraries_of))
        command = {"Env": ["PATH=/bin"], "Cmd": SLEEP}
    digest = hashlib.sha256(content).hexdigest()
    config = json.dumps({
        "architecture": architecture_of(arguments.lifeboat or arguments.programs[0]),
        "os": "linux",
        "config": command,
        "rootfs": {"type": "layers", "diff_ids": ["sha256:" + digest]},
    }).encode()
    config_name = hashlib.sha256(config).hexdigest() + ".json"
    layer_name = digest + "/layer.tar"
    manifest = [{"Config": config_name, "RepoTags": arguments.names.split(","), "Layers": [layer_name]}]
    files = [(config_name, config), (layer_name, content), ("manifest.json", json.dumps(manifest).encode())]
    with open(arguments.archive, "wb") as file:
        file.write(archive(entry(name, 0o644, data) for name, data in files))


main()
