"""Install every wheel of a directory, and record names, versions and hashes for the SBOM.

Usage: install_wheels.py WHEELS TARGET REPORT [PIP_OPTION...]
"""

import hashlib
import json
import pathlib
import subprocess
import sys

wheels, target, report, *options = sys.argv[1:]
installed = []
for wheel in sorted(pathlib.Path(wheels).glob("*.whl")):
    name, version = wheel.name.split("-")[:2]
    digest = hashlib.sha256()
    with wheel.open("rb") as file:
        for block in iter(lambda: file.read(1 << 20), b""):
            digest.update(block)
    installed.append({"name": name, "version": version, "sha256": digest.hexdigest()})

if installed:
    # Installing by name keeps the wheels' temporary paths out of the metadata.
    status = subprocess.call(
        [sys.executable, "-m", "pip", "install", "--no-index", "--no-deps", "--no-compile"]
        + ["--no-warn-script-location", "--find-links", wheels, "--target", target]
        + options
        + ["{name}=={version}".format(**wheel) for wheel in installed]
    )
    if status:
        sys.exit(status)
pathlib.Path(target, report).write_text(json.dumps(installed))
