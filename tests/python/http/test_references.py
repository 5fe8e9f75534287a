"""The generated pages of the reference are current. With QUORATE_WRITE_DOCS=1, these tests rewrite them."""

import json
from collections.abc import Iterator

import pytest
import reference_api
import reference_limits
import reference_metrics
from masters import Secured, secured
from programs import DOCS, PROGRAM, WRITES_DOCS


@pytest.fixture(scope="module")
def cluster() -> Iterator[Secured]:
    with secured(PROGRAM, 3) as running:
        yield running


def check(name: str, generated: str) -> None:
    path = DOCS / "reference" / name
    if WRITES_DOCS:
        path.write_text(generated)

    advice = f"{name} is out of date: run this test with QUORATE_WRITE_DOCS=1"
    assert path.read_text().splitlines() == generated.splitlines(), advice


def test_api_reference_is_current(cluster: Secured) -> None:
    check("api.md", reference_api.generate(json.loads(cluster.request("/v1/openapi.json")[1])))


def test_metrics_reference_is_current(cluster: Secured) -> None:
    check("metrics.md", reference_metrics.generate(cluster))


def test_limits_reference_is_current() -> None:
    check("limits.md", reference_limits.generate())
