"""The scenarios for the Helm chart. Start one with tests/kubernetes/run."""

import base64
import json
import re
import shutil
import socket
import ssl
import subprocess
import sys
import traceback
import urllib.request
from pathlib import Path

import control_plane
from clients import PARTITIONS, TOPIC, Load, advertised, metadata, rejection
from control_plane import NAMESPACE, NODES, api, failures, items, namespaced, run, wait_for
from kubelet import Kubelet, read_data

BINARY, SCRATCH = Path(sys.argv[1]), Path(sys.argv[2])
# As in a release, the copy has files in place of symbolic links, about which Helm warns.
CHART = shutil.copytree("packaging/helm/barnabas", SCRATCH / "chart")
DOMAIN = f"{NAMESPACE}.svc.cluster.local"
INTERNAL = {"bootstrap.servers": f"barnabas.{DOMAIN}:9092"}
# Most scenarios start from an open cluster. Every other way to pass a value overrides this file.
OPEN = SCRATCH / "open.yaml"
OPEN.write_text("{sasl: {enabled: false}, networkPolicy: {enabled: false}}")
# This value changes nothing, but a list that has it starts from the chart's defaults instead.
DEFAULTS = "fullnameOverride="


def flags(values):
    """Converts KEY=VALUE strings, dictionaries and the paths of values files into options of Helm."""

    def flag(value):
        if isinstance(value, Path):
            return f"--values={value}"
        return f"--set={value}" if isinstance(value, str) else f"--set-json={json.dumps(value)}"

    return list(map(flag, values if DEFAULTS in values else [OPEN, *values]))


def assert_contains(text, *parts):
    for part in parts:
        assert part in text, f"Expected {part!r} in:\n{text}"


def advised_command(error):
    return re.search(r"run: (kubectl .*?)\. ", error)[1].split()


def is_current(stateful_set):
    status = stateful_set["status"]
    counts = {status.get(count) for count in ["replicas", "updatedReplicas", "readyReplicas"]}
    is_observed = status.get("observedGeneration") == stateful_set["metadata"]["generation"]
    return is_observed and counts == {stateful_set["spec"]["replicas"]}


class Release:
    """The release `barnabas`, in a namespace that enforces the restricted pod security profile."""

    def __init__(self):
        control_plane.start(SCRATCH)
        self.kubelet = Kubelet(BINARY, SCRATCH)

    def apply(self, *values):
        """Installs or upgrades the release without waiting for its pods."""
        print("helm upgrade --install", *values)
        command = ["helm", "upgrade", "--install", "barnabas", CHART, "--reset-values", *flags(values)]
        result = subprocess.run(command, capture_output=True, text=True)
        # The API server returns pod security violations and unknown fields as warnings.
        assert result.returncode == 0 and not result.stderr, result.stderr

    def deploy(self, *values):
        self.apply(*values)
        wait_for("the rollout", self.is_rolled_out)

    def rejected(self, *values):
        return run("helm", "upgrade", "--install", "barnabas", CHART, "--reset-values", *flags(values), fails=True)

    def is_rolled_out(self):
        crashed = [pod.name for pod in list(self.kubelet.pods.values()) if pod.has_crashed and not pod.is_deleted()]
        assert not crashed, f"{crashed} exited"
        return all(map(is_current, items("statefulsets", "apis/apps/v1")))

    def uninstall(self):
        run("helm", "uninstall", "barnabas")
        wait_for("the pods to stop", lambda: not items("pods"))

    def cli(self, command, **options):
        return self.kubelet.pod("barnabas-0").exec(f"barnabas {command}", **options)

    def create_topic(self):
        self.cli(f"topic create {TOPIC} --partitions {PARTITIONS}")

    def status(self):
        return json.loads(self.cli("cluster status --json"))

    def uids(self):
        return [pod["metadata"]["uid"] for pod in items("pods")]


def invalid_values():
    external = "external.enabled=true"
    ingress = "console.ingress.enabled=true,console.ingress.host=console.example.com"
    oidc = "console.oidc.issuerUrl=https://id.example.com,console.oidc.clientId=console"
    user = "users[0].passwordSecret.name=a,users[0].passwordSecret.key=b,users[0].name"
    tls = "tls.enabled=true,tls.existingSecret=a"
    mount = "tier.url=file:///mnt/a,extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/mnt,extraVolumes[0].name=a"
    for values, *message in [
        ("replicaCount=3", "'replicaCount' not allowed"),
        ("tls.enable=true", "/tls", "'enable' not allowed"),
        ("console=null", "console is missing", "--reset-then-reuse-values"),
        ("external.tls=null", "external.tls is missing"),
        ("replicas=three", "/replicas", "want integer"),
        ("replicas=1", "replicas is 1", "set controllers=1"),
        ("controllers=2", "/controllers", "1, 3, 5, 7"),
        ("drainedBrokers={2}", "drainedBrokers contains 2"),
        ("racks={a,b}", "racks has 2 entries"),
        ("clusterId=production", "clusterId", "random-uuid"),
        ("persistence.size=20GB", "persistence.size", "100Gi"),
        ("terminationGracePeriodSeconds=1", "/terminationGracePeriodSeconds", "30"),
        ("tls.enabled=true", "needs tls.existingSecret", "*.barnabas-nodes."),
        ("tls.caKey=a: b", "/tls/caKey"),
        ("tls.keystoreKey=../key.pem", "/tls/keystoreKey"),
        ("clusterDomain=cluster.local: x", "/clusterDomain"),
        ("fullnameOverride=My Kafka", "/fullnameOverride"),
        ("tier.url=bucket", "/tier/url"),
        ("sasl.existingSecret=passwords", "Set sasl.enabled=true"),
        ("config.listeners=PLAINTEXT://:9092", "config.listeners cannot be set"),
        ("config.log.retention.hours=1", "config.log is a map", "escape its dots"),
        ("podMonitor.enabled=true", "Prometheus Operator"),
        ("external.service.type=Ingress", "/external/service/type", "'LoadBalancer'"),
        (f"{external},external.host=kafka:9092", "without a port"),
        (f"{external},external.host=kafka-{{index}}", "its only placeholders"),
        (f"{external},external.host={{a,b}}", "external.host has 2 entries"),
        (f"{external},external.service.type=LoadBalancer", "contains {nodeIP}"),
        (f"{external},external.basePort=9090", "already use 9092"),
        (f"{external},external.basePort=8080,schemaRegistry.enabled=true", "already use 8081"),
        (f"{external},external.basePort=65535", "Lower external.basePort"),
        ("tier.url=file:///var/lib/barnabas/tier", "that all brokers share"),
        (r"config.barnabas\.tier\.url=file:///tmp", "that all brokers share"),
        (f"{mount},extraVolumes[0].hostPath.path=/a", "that all brokers share"),
        (r"config.offsets\.topic\.replication\.factor=4", "is 4, but replicas is 3"),
        ("tls.migration=listen", "needs tls.enabled"),
        (f"{external},external.tls.enabled=true", "Set external.tls.existingSecret"),
        (f"{external},external.tls.existingSecret=a", "has no effect"),
        (f"{external},external.sasl.mechanisms={{PLAIN}}", "Set external.sasl.enabled=true"),
        (f"{external},{tls},tls.migration=listen,external.tls.clientCaSecret=a", "port 31090 has no TLS"),
        (f"{external},{tls},tls.keystoreKey=,external.tls.existingSecret=b", "would override"),
        ("console.tls.enabled=true", "Set console.tls.existingSecret"),
        ("console.ingress.enabled=true", "needs console.ingress.host"),
        (ingress, "everyone read all records"),
        (f"{ingress},sasl.enabled=true,networkPolicy.enabled=true", "networkPolicy.console"),
        ("console.oidc.clientId=a", "both issuerUrl and clientId"),
        (oidc, "console.oidc.redirectUrl"),
        (f"{oidc},{ingress}", "ACLs are off"),
        ("prometheusRule.enabled=true", "Prometheus Operator"),
        ("topics[0].name=a,topics[0].replicas=4", "there are 3 brokers"),
        (f"{user}=alice", "no listener uses SASL"),
        (f"{user}=barnabas-node,sasl.enabled=true", "disconnect the nodes"),
        (f"{user}=ANONYMOUS,sasl.enabled=true", "Choose another name"),
        (f"{external},external.sasl.enabled=true", "would be a super user"),
        (f"{external},{tls},external.tls.clientCaSecret=a,external.sasl.enabled=true,{ingress}", "Nobody could log in"),
        (f"{external},{tls},external.tls.clientCaSecret=a,schemaRegistry.enabled=true", "Nobody could log in"),
        ("podLabels.barnabas/cluster=a", "find each other"),
    ]:
        assert_contains(run("helm", "template", "barnabas", CHART, *flags([values]), fails=True), *message)

    def template(values, **options):
        arguments = [f"--values={OPEN}", "--values=-", "--api-versions=monitoring.coreos.com/v1/PodMonitor"]
        return run("helm", "template", "barnabas", CHART, *arguments, stdin=json.dumps(values), **options)

    assert_contains(template({"config": {"log.retention.ms": 2**63 - 1}}, fails=True), "in quotes")
    config = {"log.retention.ms": 604800000, "auto.create.topics.enable": False, "a": ["b", "c"], "d": "\\w"}
    lines = ["log.retention.ms=604800000\n", "auto.create.topics.enable=false\n", " a=b,c\n", " d=\\\\w\n"]
    assert_contains(template({"config": config}), *lines)
    for key in ["a\nsuper.users", "super.users ", "super.users=User:x"]:
        assert_contains(template({"config": {key: "x"}}, fails=True), "a key can contain only")
    assert_contains(template({"config": {"a": "\x01"}}, fails=True), "The config a contains a control character")
    values = {"config": {"a": '"b\\"\r\nc"', "d": [1000000, 2]}, "sasl": {"enabled": True, "superUsers": ["User:é"]}}
    assert_contains(template(values), r' a="b\\"\r\nc"' + "\n", " d=1000000,2\n", ";User:\\u00e9\n")
    selector = " replica.selector.class=org.apache.kafka.common.replica."
    for values in [{}, {"racks": ["a", "b", "c"]}, {"dedicatedControllers": {"enabled": True}}]:
        rendered = template(values)
        assert rendered.count(selector + "RackAwareReplicaSelector\n") == rendered.count(" broker.rack=") == 3
    rendered = template({"config": {"replica.selector.class": "org.apache.kafka.common.replica.LeaderSelector"}})
    assert selector + "LeaderSelector\n" in rendered and "RackAware" not in rendered
    assert "namespace: 123" not in run("helm", "template", "barnabas", CHART, "--namespace=123")
    assert_contains(template({"podMonitor": {"enabled": True}}), "kind: PodMonitor", "- port: metrics")
    encrypted = template({"podMonitor": {"enabled": True}, "tls": {"enabled": True, "existingSecret": "a"}})
    assert_contains(encrypted, "scheme: https", 'ca: {secret: {name: "a", key: "ca.crt"}}', "serverName: barnabas.")
    monitored = {"sasl": {"enabled": True}, "podMonitor": {"enabled": True}}
    assert_contains(template(monitored, fails=True), "Set podMonitor.passwordSecret")
    assert "basicAuth" not in template(monitored | {"config": {"barnabas.http.metrics.public": True}})
    monitor = {"podMonitor": {"enabled": True, "passwordSecret": {"name": "a", "key": "b"}}}
    assert_contains(template(monitor, fails=True), "no listener accepts a password")
    lines = ['password: {"key":"b","name":"a"}', "username: barnabas-metrics", '"principal": "User:barnabas-metrics"']
    assert_contains(template(monitored | monitor), *lines)
    assert_contains(template({"policies": [{"name": "a", "rules": {"partitions": 1}}]}), '"policies": [')
    assert '"policies"' not in template({"topics": [{"name": "a"}]})
    tier = {"url": "s3://kafka/a", "region": "eu-west-1", "existingSecret": "bucket"}
    lines = [" barnabas.tier.url=s3://kafka/a\n", " barnabas.tier.region=eu-west-1\n", 'secretRef: {name: "bucket"}']
    assert_contains(template({"tier": tier}), *lines)
    assert "barnabas.tier" not in template({})
    lines = ["mountPath: /etc/barnabas/mirrors,", 'secretName: "sources"']
    assert_contains(template({"mirrors": {"existingSecret": "sources"}}), *lines)
    assert "mirrors" not in template({})
    registry = template({"schemaRegistry": {"enabled": True}})
    assert_contains(registry, "barnabas.registry.listeners=http://:8081", "port: 8081")
    assert "barnabas.registry" not in template({})
    assert_contains(template({"topics": [{"name": "a"}], "apply": {"keepPasswords": True}}), "- --keep-passwords")
    limits = lambda values: re.findall(r"limits:\s+memory: (\w+)", template(values))
    assert limits({"dedicatedControllers": {"enabled": True}}) == ["2Gi", "1Gi"]
    assert limits({"resources": {"requests": {"memory": "8Gi"}}}) == ["8Gi"]
    assert limits({"resources": {"limits": {"memory": "3Gi"}}}) == ["3Gi"]
    assert "runAsUser" not in template({"podSecurityContext": {"runAsUser": None}})
    values = [f"{mount},extraVolumes[0].nfs.path=/a", oidc, ingress, "sasl.enabled=true", "prometheusRule.enabled=true"]
    rendered = run("helm", "template", CHART, *flags(values), "--api-versions=monitoring.coreos.com/v1/PrometheusRule")
    assert_contains(rendered, "alert: BarnabasNodeDown", "redirect.url=https://console.example.com/oidc/callback")
    run("helm", "lint", "--strict", CHART)
    [version] = re.findall(r'^version = "(.*)"$', Path("Cargo.toml").read_text(), re.MULTILINE)
    assert_contains(run("helm", "show", "chart", CHART), f"\nversion: {version}\n", f"appVersion: {version}\n")


def rolling_update():
    release = Release()
    release.deploy()
    release.create_topic()
    assert advertised(INTERNAL) == [f"barnabas-{id}.barnabas-nodes.{DOMAIN}:9092" for id in range(3)]
    assert sorted(broker["rack"] for broker in release.status()["brokers"]) == ["zone-a", "zone-b", "zone-c"]
    assert metadata(INTERNAL).cluster_id == read_data("secrets", "barnabas-cluster")["cluster-id"]
    get = lambda port, path: release.kubelet.pod("barnabas-0").get(port, path, 30)
    assert_contains(get("metrics", "/metrics")[1], "kafka_server_")
    assert [get(port, f"/api/topics/{TOPIC}/records")[0] for port in ["console", "metrics"]] == [200, 404]
    assert get("console", "/metrics")[0] == 404
    # One principal may use three quarters of the state budget, which is half of the pod's 2 GiB.
    assert_contains(get("metrics", "/metrics")[1], f'barnabas_limit_max{{limit="state_bytes"}} {768 << 20}\n')
    load = Load(INTERNAL)

    def fall_behind(pod):
        """The first restarted pod misses 30 MB and copies them at 3 MB/s, which takes several probe periods."""
        release.kubelet.before_start = lambda pod: None
        load.record_bytes = 50_000
        load.wait_for_records(600)
        load.record_bytes = 100
        run("tc", "qdisc", "add", "dev", pod.link, "root", "tbf", "rate", "24mbit", "burst", "128kb", "latency", "50ms")

    release.kubelet.before_start = fall_behind
    release.kubelet.dns_cache_seconds = 15
    before, retention = release.uids(), r"config.log\.retention\.hours=72"
    release.deploy(retention)
    release.kubelet.dns_cache_seconds = 0
    assert not set(before) & set(release.uids())
    assert_contains(release.cli("config get --broker 0"), "log.retention.hours", "72")

    print("An invalid config stops one pod, and the disruption budget protects the others")
    release.apply(r"config.log\.retention\.hours=forever")
    wait_for("the pod to exit", lambda: release.kubelet.pod("barnabas-2").has_crashed)
    assert_contains(release.kubelet.pod("barnabas-2").log.read_text(), "log.retention.hours", "forever")

    def allows_disruptions(count):
        return items("poddisruptionbudgets", "apis/policy/v1")[0]["status"]["disruptionsAllowed"] == count

    def evict(name):
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        return api("POST", namespaced(f"pods/{name}/eviction"), eviction)["code"]

    wait_for("the disruption budget", lambda: allows_disruptions(0))
    assert evict("barnabas-0") == 429
    release.apply(retention)
    wait_for("the corrected pod", lambda: not release.kubelet.pod("barnabas-2").has_crashed)
    wait_for("the disruption budget", lambda: release.is_rolled_out() and allows_disruptions(1))
    evicted = release.kubelet.pod("barnabas-0")
    assert (evict("barnabas-0"), evict("barnabas-1")) == (201, 429)
    wait_for("the replacement", lambda: release.kubelet.pod("barnabas-0") != evicted and release.is_rolled_out())
    load.verify()


def scaling():
    release = Release()
    release.deploy()
    # The reassignments must not depend on how full this machine's disk is.
    release.cli("config set --all-brokers barnabas.balance.disk.percent=100")
    release.create_topic()
    load, original = Load(INTERNAL), release.uids()

    def brokers_with_replicas():
        return {id for partition in metadata(INTERNAL).topics[TOPIC].partitions.values() for id in partition.replicas}

    release.deploy("replicas=5")
    release.cli("cluster reassign --brokers all --yes")
    assert brokers_with_replicas() == {0, 1, 2, 3, 4}
    assert [voter["id"] for voter in release.status()["voters"]] == [0, 1, 2]
    assert_contains(release.rejected("replicas=5", "controllers=5"), "created with 3")
    assert_contains(release.rejected("replicas=3", "drainedBrokers={4}"), "would stop broker 3")
    assert_contains(release.cli("cluster unregister 4", fails=True), "broker 4 is online")

    advice = re.search(r"-- barnabas (.*)\. Then .* --set '(.*)'", release.rejected("replicas=3"))
    release.cli(advice[1])
    release.deploy("replicas=3", advice[2])
    wait_for("the pods to stop", lambda: release.uids() == original)
    assert brokers_with_replicas() == {0, 1, 2}
    assert_contains(release.cli("topic create late --partitions 1 --replicas 5", fails=True), "is draining")
    for id in [3, 4]:
        release.cli(f"cluster drain {id} --cancel --yes")
    release.cli("topic create late --partitions 1 --replicas 5")
    assert_contains(release.cli("cluster unregister 4", fails=True), "late-0", "cluster drain 4")
    release.cli("topic delete late --yes")
    for id in [3, 4]:
        release.cli(f"cluster unregister {id}")
    assert [broker["id"] for broker in release.status()["brokers"]] == [0, 1, 2]
    assert_contains(release.cli("cluster unregister 4", fails=True), "not currently registered")
    load.verify()


def external_access():
    release = Release()
    pod = lambda id: release.kubelet.pod(f"barnabas-{id}")

    def check(host_of, base_port, *values):
        release.deploy("external.enabled=true", f"external.basePort={base_port}", *values)
        expected = [f"{host_of(id)}:{base_port + id}" for id in range(3)]
        config = {"bootstrap.servers": expected[0]}
        wait_for(f"the addresses {expected}", lambda: advertised(config) == expected)
        if TOPIC not in metadata(config).topics:
            release.create_topic()

        def every_broker_leads():
            release.cli("cluster elect")
            return {partition.leader for partition in metadata(config).topics[TOPIC].partitions.values()} == {0, 1, 2}

        wait_for("a leader on every broker", every_broker_leads)
        Load(config).verify()

    check(lambda id: NODES[pod(id).spec["nodeName"]], 31090)
    hostname = r"external.service.annotations.external-dns\.alpha\.kubernetes\.io/hostname=kafka-{id}.example.com"
    pattern = "external.host=kafka-{id}.example.com"
    check(lambda id: f"kafka-{id}.example.com", 19090, "external.service.type=LoadBalancer", pattern, hostname)
    hosts = [f"barnabas-external-{id}.{DOMAIN}" for id in range(3)]
    check(lambda id: hosts[id], 19090, "external.service.type=ClusterIP", f"external.host={{{','.join(hosts)}}}")
    check(lambda id: pod(id).address, 19090, "external.service.type=None", r"external.host=\{podIP\}")
    assert [service["metadata"]["name"] for service in items("services")] == ["barnabas", "barnabas-console", "barnabas-nodes"]


def store_certificate(days):
    """Creates or renews the Secret `certificate`, with the entries that cert-manager writes."""
    hosts = [f"barnabas.{DOMAIN}", f"*.barnabas-nodes.{DOMAIN}", "kafka.example.com"]
    combined = SCRATCH / "node.pem"
    run(BINARY, "certificate", combined, *hosts, f"--days={days}")
    data = {"tls-combined.pem": combined.read_text(), "ca.crt": (SCRATCH / "ca.pem").read_text()}
    data |= {"tls.key": run("openssl", "pkey", "-in", combined), "tls.crt": run("openssl", "x509", "-in", combined)}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "certificate"}, "stringData": data}
    run("kubectl", "apply", "--filename=-", stdin=json.dumps(secret))


def security():
    release = Release()
    release.kubelet.external_names["kafka.example.com"] = NODES["node-b"]
    store_certificate(days=30)
    tls = ["tls.enabled=true", "tls.existingSecret=certificate", "external.enabled=true", "external.host=kafka.example.com"]
    # OpenShift assigns an arbitrary user ID with group 0.
    tls += ["podSecurityContext.runAsUser=123456", "podSecurityContext.runAsGroup=0", "racks={r0,r1,r2}"]
    values = [*tls, "sasl.enabled=true"]
    assert_contains(release.rejected(*values, "tls.caKey=ca.pem"), "has no entry ca.pem")
    assert_contains(release.rejected(*values, "sasl.existingSecret=certificate"), "has no entry admin-password")
    release.deploy(*values)
    release.create_topic()
    assert [broker["rack"] for broker in release.status()["brokers"]] == ["r0", "r1", "r2"]
    secrets = lambda: read_data("secrets", "barnabas-sasl") | read_data("secrets", "barnabas-cluster")
    original = secrets()
    trust = {"security.protocol": "SSL", "ssl.ca.location": str(SCRATCH / "ca.pem")}
    admin = trust | {"security.protocol": "SASL_SSL", "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": "admin"}
    admin["sasl.password"] = original["admin-password"]
    external = {"bootstrap.servers": "kafka.example.com:31090"}
    Load(admin | INTERNAL).verify()
    assert advertised(admin | external) == [f"kafka.example.com:{31090 + id}" for id in range(3)]
    for port in [9092, 9093, 9094, 31090]:
        address = {"bootstrap.servers": f"barnabas-0.barnabas-nodes.{DOMAIN}:{port}"}
        assert_contains(rejection(admin | address | {"sasl.password": "wrong"}), "_AUTHENTICATION")
    release.cli("user create alice", stdin="surveyor\n")
    alice = admin | external | {"sasl.username": "alice", "sasl.password": "surveyor"}
    wait_for("the new user", lambda: "alice" in release.cli("user list"))
    assert not metadata(alice).topics
    release.cli(f"acl create --principal alice --produce --topic {TOPIC}")
    wait_for("the ACL", lambda: TOPIC in metadata(alice).topics)

    print("The nodes reload a renewed certificate")
    load, pod = Load(admin | external), release.kubelet.pod("barnabas-0")
    store_certificate(days=300)
    pod.update_volume(next(volume for volume in pod.spec["volumes"] if volume["name"] == "tls"))
    renewed = r"(?m)^barnabas_certificate_days_left\S* (299|300)"
    assert pod.get("metrics", "/metrics", 30, scheme="HTTPS")[0] == 401
    basic = {"Authorization": "Basic " + base64.b64encode(f"admin:{original['admin-password']}".encode()).decode()}
    wait_for("the new certificate", lambda: re.search(renewed, pod.get("metrics", "/metrics", 30, basic, "HTTPS")[1]))

    release.deploy(*values, "tls.keystoreKey=")
    load.verify()
    assert_contains(release.rejected(*tls), "from SASL_SSL to SSL")
    assert_contains(release.rejected(*values, "clusterId=" + "A" * 22), original["cluster-id"])
    release.uninstall()
    release.deploy(*values)
    assert secrets() == original
    Load(admin | external).verify()

    print("The protocol changes with the procedure in the error message")
    run(*advised_command(release.rejected(*tls)))
    release.deploy(*tls, r"config.barnabas\.allow\.weaker\.security=true")
    Load(trust | external).verify()


def defaults():
    release = Release()
    release.deploy(DEFAULTS)
    release.create_topic()
    release.cli(f"produce {TOPIC}", stdin="hello\n")
    assert release.cli(f"consume {TOPIC}") == "hello\n"
    admin = scram("admin", read_data("secrets", "barnabas-sasl")["admin-password"], "SASL_PLAINTEXT")
    assert TOPIC in metadata(INTERNAL | admin).topics
    for port in [9092, 9093, 9094]:
        address = {"bootstrap.servers": f"barnabas-0.barnabas-nodes.{DOMAIN}:{port}"}
        assert_contains(rejection(admin | address | {"sasl.password": "wrong"}), "_AUTHENTICATION")
    [policy] = items("networkpolicies", "apis/networking.k8s.io/v1")
    assert policy["spec"]["ingress"][1:] == [{"from": [{"podSelector": {}}], "ports": [{"port": 9092, "protocol": "TCP"}]}], policy


def production():
    release = Release()
    store_certificate(days=300)
    release.deploy(DEFAULTS, CHART / "values-production.yaml", "tls.existingSecret=certificate", {"topics": [{"name": TOPIC}]})
    for id in range(3):
        report = release.kubelet.pod(f"barnabas-{id}").exec("barnabas doctor --production")
        assert_contains(report, f"Node {id}", "ok: racks:", "ok: http:")


def single_node():
    release = Release()
    passwords = ["--from-literal=admin-password=a $b&=c", "--from-literal=node-password=d;e=f"]
    run("kubectl", "create", "secret", "generic", "passwords", *passwords)
    cluster_id = run(BINARY, "kafka-storage", "random-uuid").strip()
    values = ["controllers=1", f"clusterId={cluster_id}", "sasl.enabled=true", "sasl.existingSecret=passwords"]
    values += ["spread.nodes=required", "spread.zones=required", "podLabels.team=castle", "image.pullSecrets={registry}"]
    values += ["extraEnv[0].name=CODEC", "extraEnv[0].value=zstd", r"config.compression\.type=$\{env:CODEC\}"]
    run("kubectl", "create", "secret", "generic", "from-file", passwords[0] + "\n", passwords[1])
    error = release.rejected("replicas=1", *values, "sasl.existingSecret=from-file")
    assert_contains(error, "admin-password", "contains a line break")
    release.deploy("replicas=1", *values)
    release.create_topic()
    admin = INTERNAL | {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
    admin |= {"sasl.username": "admin", "sasl.password": "a $b&=c"}
    assert metadata(admin).cluster_id == cluster_id
    assert_contains(release.cli("config get --broker 0"), "zstd")
    Load(admin).verify()
    release.deploy("replicas=2", *values)
    assert len(advertised(admin)) == 2
    Load(admin).verify()

    assert_contains(release.rejected("replicas=2", *values, "persistence.storageClass=fast"), "create a new cluster")
    original, larger = release.uids(), ["replicas=2", *values, "persistence.size=40Gi"]
    run(*advised_command(release.rejected(*larger)))
    release.deploy(*larger)
    assert release.uids() == original


def scram(user, password, protocol):
    return {"security.protocol": protocol, "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": password}


def tls_migration():
    release = Release()
    release.kubelet.external_names["kafka.example.com"] = NODES["node-b"]
    store_certificate(days=30)
    values = ["sasl.enabled=true", "external.enabled=true", "external.host=kafka.example.com", "schemaRegistry.enabled=true"]
    release.deploy(*values)
    release.create_topic()
    password = read_data("secrets", "barnabas-sasl")["admin-password"]
    secure = scram("admin", password, "SASL_SSL") | {"ssl.ca.location": str(SCRATCH / "ca.pem")}
    load = Load(INTERNAL | scram("admin", password, "SASL_PLAINTEXT"))
    values += ["tls.enabled=true", "tls.existingSecret=certificate"]
    assert_contains(release.rejected(*values), "set tls.migration to listen")
    assert_contains(release.rejected(*values, "tls.migration=connect"), "one at a time")
    release.deploy(*values, "tls.migration=listen")
    release.deploy(*values, "tls.migration=connect")
    load.verify()
    load = Load(secure | {"bootstrap.servers": f"barnabas.{DOMAIN}:9192"})
    release.deploy(*values, "tls.migration=complete")
    load.verify()
    Load(secure | {"bootstrap.servers": "kafka.example.com:31190"}).verify()
    sockets = run("nsenter", f"--target={release.kubelet.pod('barnabas-0').pid}", "--net", "ss", "-Hltn")
    assert set(map(int, re.findall(r":(\d+) ", sockets))) == {8181, 9192, 9193, 9194, 9404, 9644, 31190}, sockets
    assert_contains(release.rejected(*values), "keep it at complete")


def shared_cluster():
    """Dedicated controllers, resources from values, a console, and authentication only for external clients."""
    release = Release()
    release.kubelet.external_names["kafka.example.com"] = NODES["node-b"]
    store_certificate(days=30)
    public, console = SCRATCH / "public", f"barnabas-console.{DOMAIN}"
    public.mkdir()
    run(BINARY, "certificate", public / "tls-combined.pem", "kafka.example.com", console)
    run("kubectl", "create", "secret", "generic", "public", f"--from-file={public / 'tls-combined.pem'}")
    run("kubectl", "create", "secret", "generic", "team", "--from-literal=alice=surveyor", "--from-literal=client-secret=a")
    proxy = [{"podSelector": {"matchLabels": {"app": "proxy"}}}]
    prometheus = [{"podSelector": {"matchLabels": {"app": "prometheus"}}}]
    values = {
        "dedicatedControllers": {"enabled": True},
        "tls": {"enabled": True, "existingSecret": "certificate"},
        "external": {"enabled": True, "host": "kafka.example.com", "tls": {"existingSecret": "public"}, "sasl": {"enabled": True}},
        "console": {
            "tls": {"enabled": True, "existingSecret": "public"},
            "ingress": {"enabled": True, "host": "console.example.com"},
            "oidc": {"issuerUrl": "https://id.example.com", "clientId": "console", "existingSecret": "team"},
        },
        "networkPolicy": {"enabled": True, "console": proxy, "metrics": prometheus},
        "dashboard": {"enabled": True},
        "topics": [{"name": TOPIC, "partitions": PARTITIONS, "configs": {"retention.ms": 864000000}}, {"name": "private"}],
        "users": [{"name": "alice", "passwordSecret": {"name": "team", "key": "alice"}}],
        "acls": [
            {"principal": "User:alice", "resource": "topic", "name": TOPIC, "operations": ["Read", "Write"]},
            {"principal": "User:alice", "resource": "group", "name": "test", "operations": ["Read"]},
        ],
    }
    release.deploy(values)
    assert [voter["id"] for voter in release.status()["voters"]] == [1000, 1001, 1002]
    assert_contains(release.rejected(values, "dedicatedControllers.enabled=false"), "3 with dedicatedControllers")
    internal = INTERNAL | {"security.protocol": "SSL", "ssl.ca.location": str(SCRATCH / "ca.pem")}
    alice = scram("alice", "surveyor", "SASL_SSL")
    alice |= {"bootstrap.servers": "kafka.example.com:31090", "ssl.ca.location": str(public / "ca.pem")}
    wait_for("the topics", lambda: "private" in metadata(internal).topics and list(metadata(alice).topics) == [TOPIC])

    def accepts_connections():
        with socket.socket() as connection:
            return connection.connect_ex((console, 9644)) == 0

    # A Service learns of its ready pods after the StatefulSet does.
    wait_for("the console's endpoints", accepts_connections)
    https = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=public / "ca.pem"))
    request = urllib.request.Request(f"https://{console}:9644/", headers={"Host": "console.example.com"})
    assert urllib.request.build_opener(urllib.request.ProxyHandler({}), https).open(request, timeout=60).status == 200
    status = lambda port, scheme: release.kubelet.pod("barnabas-0").get(port, "/api/topics", 60, scheme=scheme)[0]
    assert [status(port, scheme) for port in ["console", "metrics"] for scheme in ["HTTP", "HTTPS"]] == [307, 401, 307, 404]
    assert json.loads(read_data("configmaps", "barnabas-dashboard")["barnabas.json"])["panels"]
    [policy] = items("networkpolicies", "apis/networking.k8s.io/v1")
    peers = {port["port"]: rule["from"] for rule in policy["spec"]["ingress"][1:] for port in rule["ports"]}
    assert sorted(peers) == [9092, 9404, 9644, 31090, 31091, 31092], peers
    assert (peers[9404], peers[9644]) == (prometheus, proxy), peers

    print("One upgrade restarts both StatefulSets, requires client certificates and adds a topic")
    load = Load(alice | dict.fromkeys(["ssl.certificate.location", "ssl.key.location"], str(SCRATCH / "node.pem")))
    values["topics"].append({"name": "later"})
    release.deploy(values, "external.tls.clientCaSecret=certificate", r"config.log\.retention\.hours=720")
    load.verify()
    assert "later" in metadata(internal).topics
    assert "delivered" not in rejection(alice)


def rendered_templates():
    """`helm template` cannot reject a change of the quorum, and `kubectl apply` continues after an error."""
    release = Release()

    def apply(*values, **options):
        rendered = run("helm", "template", "barnabas", CHART, *flags(["clusterId=MkU3OEVBNTcwNTJENDM2Qg", *values]))
        return run("kubectl", "apply", "--filename=-", stdin=rendered, **options)

    apply()
    wait_for("the rollout", release.is_rolled_out)
    release.create_topic()
    load = Load(INTERNAL)
    for change in ["controllers=1", "dedicatedControllers.enabled=true"]:
        assert_contains(apply(change, fails=True), "immutable")
        wait_for("the pod to exit", lambda: release.kubelet.pod("barnabas-2").has_crashed)
        assert_contains(release.kubelet.pod("barnabas-2").log.read_text(), "controllers=3/")
        run("kubectl", "delete", "statefulset", "barnabas-quorum", "--ignore-not-found", "--cascade=foreground")
        apply()
        wait_for("the corrected pod", lambda: not release.kubelet.pod("barnabas-2").has_crashed)
        wait_for("the rollout", release.is_rolled_out)
    assert [voter["id"] for voter in release.status()["voters"]] == [0, 1, 2]
    load.verify()


def main():
    try:
        {scenario.__name__: scenario for scenario in SCENARIOS}[sys.argv[3]]()
        assert not failures, failures
    except Exception:
        for log in sorted(SCRATCH.glob("*.log")):
            lines = log.read_text().splitlines()[-(25 if log.name.startswith("barnabas") else 3) :]
            print(f"--- {log.name}", *(line[:300] for line in lines), sep="\n")
        traceback.print_exc()
        return 1
    return 0


SCENARIOS = [invalid_values, rolling_update, scaling, external_access, security, single_node, tls_migration]
SCENARIOS += [shared_cluster, rendered_templates, defaults, production]
sys.exit(main())
