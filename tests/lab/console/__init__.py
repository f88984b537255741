"""Drives the console in Chromium.

Importing this package installs the browser and the libraries in requirements.in, and restarts the script under an interpreter that
has those libraries. Import it before any of them.
"""

from pathlib import Path

from lab.install import VERSIONS, install, use_python, venv

install("chromium")
use_python(venv("console", f"confluent-kafka=={VERSIONS['confluent_kafka']}", Path(__file__).with_name("requirements.in")))
