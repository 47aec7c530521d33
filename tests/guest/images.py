"""Substitutes for the images that the guest cannot pull. deploy/README.md lists them."""

import re
import shutil
from pathlib import Path

from machines import CACHE, PROGRAM, WORK, execute, shell

BUSYBOX = "localhost/busybox:1"


def copy(root, source, path):
    target = root / path.lstrip("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def copy_libraries(root, program):
    for library in re.findall(r"/\S+", execute(["ldd", program])):
        copy(root, library, library)


def copy_busybox(root):
    copy(root, CACHE / "busybox", "bin/busybox")
    for name in ("sh", "cp", "mkdir", "sleep", "httpd", "touch", "rm", "id", "nc"):
        (root / "bin" / name).symlink_to("busybox")


def new_root(name):
    root = WORK / "images" / name
    (root / "etc").mkdir(parents=True)
    return root


def load(guest, root, name, *instructions):
    shell(f"tar --create --file {root}.tar --directory {root} .")
    changes = " ".join(f"--change '{it}'" for it in ("ENV PATH=/usr/local/bin:/usr/bin:/bin", *instructions))
    guest.run(f"docker import {changes} - {name}", input=Path(f"{root}.tar").read_bytes())


def load_runtime(guest):
    root = new_root("runtime")
    copy_libraries(root, PROGRAM)
    (root / "etc/passwd").write_text("root:x:0:0::/root:/sbin/nologin\nnonroot:x:65532:65532::/:/sbin/nologin\n")
    (root / "etc/nsswitch.conf").write_text("hosts: files dns\n")
    load(guest, root, "gcr.io/distroless/cc-debian13:nonroot", "USER 65532")


def load_rust(guest):
    root = new_root("rust")
    copy_busybox(root)
    copy(root, PROGRAM, "prebuilt")
    cargo = root / "bin/cargo"
    cargo.write_text("#!/bin/sh\nmkdir -p target/release && cp /prebuilt target/release/headcount\n")
    cargo.chmod(0o755)
    for name in ("apt-get", "python3"):
        (root / "bin" / name).write_text("#!/bin/sh\n")
        (root / "bin" / name).chmod(0o755)
    load(guest, root, "rust:1.100-slim-trixie")


def load_prometheus(guest):
    root = new_root("prometheus")
    copy(root, CACHE / "prometheus", "bin/prometheus")
    copy_libraries(root, CACHE / "prometheus")
    load(guest, root, "prom/prometheus:v3.13.2", "WORKDIR /prometheus", 'ENTRYPOINT ["/bin/prometheus"]')


def load_busybox(guest):
    root = new_root("busybox")
    copy_busybox(root)
    load(guest, root, BUSYBOX, 'ENTRYPOINT ["/bin/sleep", "inf"]')
