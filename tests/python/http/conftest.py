"""Lets this folder import the Python client. Elsewhere, `quorate` may be the package that protoc generates."""

import sys

from programs import ROOT

sys.path.insert(0, str(ROOT / "net/python"))
