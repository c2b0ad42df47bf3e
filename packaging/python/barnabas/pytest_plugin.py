"""The `barnabas_broker` fixture. pytest loads this module through the package's entry point."""

from collections.abc import Iterator

import pytest

from . import Broker


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "barnabas(topics, config, timeout): options of the barnabas_broker fixture")


@pytest.fixture
def barnabas_broker(request: pytest.FixtureRequest) -> Iterator[Broker]:
    """A new Kafka-compatible broker for one test. `@pytest.mark.barnabas` takes the arguments of `barnabas.Broker`."""
    marker = request.node.get_closest_marker("barnabas")
    with Broker(*marker.args, **marker.kwargs) if marker else Broker() as broker:
        yield broker
    # pytest shows this section if the test failed.
    request.node.add_report_section("teardown", "barnabas log", broker.logs())
