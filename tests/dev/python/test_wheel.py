"""Tests of the installed wheel, with confluent-kafka as the client."""

import os
import socket
import subprocess
import sys
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import barnabas
import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient, ConfigResource

pytest_plugins = ["pytester"]

TIMEOUT = 120


def consume_one(broker, protocol):
    consumer = Consumer(
        {
            "bootstrap.servers": broker.bootstrap_servers,
            "group.id": "billing",
            "group.protocol": protocol,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe(["orders"])
    value = consumer.poll(TIMEOUT).value()
    consumer.close()
    return value


@pytest.mark.parametrize("protocol", ["classic", "consumer"])
@pytest.mark.barnabas(topics=["orders"])
def test_a_group_consumes_a_transaction(barnabas_broker, protocol):
    producer = Producer({"bootstrap.servers": barnabas_broker.bootstrap_servers, "transactional.id": "shop"})
    producer.init_transactions(TIMEOUT)
    producer.begin_transaction()
    # The second test would read the record of the first if they shared a broker.
    producer.produce("orders", protocol.encode())
    producer.commit_transaction(TIMEOUT)
    assert consume_one(barnabas_broker, protocol) == protocol.encode()


@pytest.mark.barnabas(topics={"orders": 3}, config={"auto.create.topics.enable": False})
def test_the_marker_sets_topics_and_configs(barnabas_broker):
    admin = AdminClient({"bootstrap.servers": barnabas_broker.bootstrap_servers})
    metadata = admin.list_topics(timeout=TIMEOUT)
    assert len(metadata.topics["orders"].partitions) == 3
    assert metadata.cluster_id == barnabas_broker.cluster_id
    (configs,) = admin.describe_configs([ConfigResource("broker", "1")]).values()
    assert configs.result(TIMEOUT)["auto.create.topics.enable"].value == "false"


@pytest.mark.barnabas(topics={"users": {"partitions": 2, "cleanup.policy": "compact"}, "logs": {"retention.ms": 5000}})
def test_topics_have_configs(barnabas_broker):
    admin = AdminClient({"bootstrap.servers": barnabas_broker.bootstrap_servers})
    assert len(admin.list_topics(timeout=TIMEOUT).topics["users"].partitions) == 2
    for topic, key, value in [("users", "cleanup.policy", "compact"), ("logs", "retention.ms", "5000")]:
        (configs,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
        assert configs.result(TIMEOUT)[key].value == value


def test_the_command_and_the_http_listener_work(barnabas_broker):
    command = ["barnabas", "topic", "create", "invoices", "-b", barnabas_broker.bootstrap_servers]
    assert "invoices: 1 partition" in subprocess.check_output(command, text=True)
    for url in barnabas_broker.http_url + "/readyz", barnabas_broker.schema_registry_url + "/subjects":
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url) as response:
            assert response.status == 200


def test_stop_removes_the_process_and_the_data():
    with ThreadPoolExecutor() as executor:
        starting = executor.submit(barnabas.Broker)
    with starting.result() as broker:
        host, port = broker.bootstrap_servers.split(":")
        socket.create_connection((host, port)).close()
        assert broker.data_dir.is_dir()
    assert not broker.data_dir.parent.exists()
    assert "Shut down" in broker.logs()
    with pytest.raises(ProcessLookupError):
        os.kill(broker.pid, 0)
    broker.stop()


def test_bad_options_raise_errors_that_name_them():
    with pytest.raises(barnabas.StartupError, match="num.partitions=many"):
        barnabas.Broker(config={"num.partitions": "many"})
    with pytest.raises(barnabas.StartupError, match="cannot create topic 'a/b'"):
        barnabas.Broker(topics=["a/b"])
    with pytest.raises(barnabas.StartupError, match="did you mean num.partitions"):
        barnabas.Broker(config={"num.partitons": 3})
    with pytest.raises(TypeError, match="not a string"):
        barnabas.Broker(topics="orders")


def test_startup_times_out(tmp_path, monkeypatch):
    hanging = tmp_path / "barnabas"
    hanging.write_text("#!/bin/sh\nexec sleep 600\n")
    hanging.chmod(0o755)
    monkeypatch.setattr(barnabas, "BINARY", hanging)
    with pytest.raises(barnabas.StartupError, match="timeout=0.1"):
        barnabas.Broker(timeout=0.1)


def test_a_failed_test_shows_the_log_of_the_broker(pytester):
    pytester.makepyfile("def test_fails(barnabas_broker): assert False")
    pytester.runpytest_subprocess().stdout.fnmatch_lines(["*Captured barnabas log*", "*Ready in*"])


def test_the_data_is_removed_when_python_is_killed():
    program = "import barnabas, os; print(barnabas.Broker().data_dir, flush=True); os.kill(os.getpid(), 9)"
    killed = subprocess.run([sys.executable, "-c", program], stdout=subprocess.PIPE, text=True)
    assert killed.returncode == -9
    deadline = time.monotonic() + TIMEOUT
    while Path(killed.stdout.strip()).parent.exists():
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.mark.barnabas(topics=["orders"])
def test_a_fault_rule_fails_a_write(barnabas_broker):
    producer = Producer({"bootstrap.servers": barnabas_broker.bootstrap_servers})
    errors = []
    with barnabas_broker.add_fault("Produce", "error", topic="orders", error="POLICY_VIOLATION", count=None) as fault:
        assert fault.matches() == 0
        producer.produce("orders", b"one book", on_delivery=lambda error, _: errors.append(error.name()))
        producer.flush(TIMEOUT)
    assert (errors, fault.matches()) == (["POLICY_VIOLATION"], 1)
    with pytest.raises(ValueError, match="did you mean Produce"):
        barnabas_broker.add_fault("Produse", "disconnect")
