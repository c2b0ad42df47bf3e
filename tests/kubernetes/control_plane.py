"""A real Kubernetes control plane and kube-proxy, with three nodes in three zones, in the current namespaces."""

import http.client
import json
import os
import ssl
import subprocess
import time

NAMESPACE = "kafka"
GATEWAY = "10.1.0.1"
NODES = {"node-a": "10.0.0.1", "node-b": "10.0.0.2", "node-c": "10.0.0.3"}
TOKEN = "test"
CONTROLLERS = (
    "statefulset,job,endpointslice,disruption,garbagecollector,serviceaccount,"
    "persistentvolume-binder,pvc-protection,pv-protection"
)

# The exceptions of background threads. They end every wait.
failures = []


def run(*command, stdin=None, fails=False):
    """Returns the stdout of a command, or its stderr if it is expected to fail."""
    result = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=300)
    assert (result.returncode != 0) == fails, f"{command} returned {result.returncode}:\n{result.stdout}{result.stderr}"
    return result.stderr if fails else result.stdout


def wait_for(description, condition, timeout=180):
    """Polls `condition` until it returns a true value, and returns that value."""
    deadline = time.monotonic() + timeout
    while not (value := condition()):
        assert not failures, failures
        assert time.monotonic() < deadline, f"Timed out waiting for {description}"
        time.sleep(0.2)
    return value


def api(method, path, body=None):
    """Sends a request to the API server. Returns the response, which is a Status object after an error."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    connection = http.client.HTTPSConnection("127.0.0.1", 6443, context=context, timeout=60)
    content_type = "application/merge-patch+json" if method == "PATCH" else "application/json"
    headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": content_type}
    try:
        connection.request(method, path, body and json.dumps(body), headers)
        return json.load(connection.getresponse())
    finally:
        connection.close()


def namespaced(resource, group="api/v1"):
    return f"/{group}/namespaces/{NAMESPACE}/{resource}"


def items(resource, group="api/v1"):
    return api("GET", namespaced(resource, group))["items"]


def create(path, body):
    created = api("POST", path, body)
    assert created["kind"] != "Status", created


def start(scratch):
    create_network()
    os.environ.update(KUBECONFIG=str(scratch / "kubeconfig"), HOME=str(scratch))
    kubeconfig = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "clusters": [{"name": "test", "cluster": {"server": "https://127.0.0.1:6443", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "test", "user": {"token": TOKEN}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test", "namespace": NAMESPACE}}],
    }
    (scratch / "kubeconfig").write_text(json.dumps(kubeconfig))
    (scratch / "kubeconfig").chmod(0o600)
    (scratch / "tokens").write_text(f"{TOKEN},admin,1,system:masters\n")
    run("openssl", "ecparam", "-genkey", "-name", "prime256v1", "-noout", "-out", scratch / "accounts.key")

    def spawn(command):
        words = command.split()
        with open(scratch / f"{words[0]}.log", "w") as log:
            subprocess.Popen(words, cwd=scratch, stdout=log, stderr=log, env=os.environ | {"ETCD_UNSUPPORTED_ARCH": "arm64"})

    spawn("etcd --data-dir=etcd --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379")
    spawn(
        f"kube-apiserver --etcd-servers=http://127.0.0.1:2379 --cert-dir=certificates --advertise-address={GATEWAY} "
        "--token-auth-file=tokens --service-cluster-ip-range=10.2.0.0/24 --service-account-issuer=https://test "
        "--service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key "
        "--disable-admission-plugins=TaintNodesByCondition --feature-gates=PodTopologyLabelsAdmission=true"
    )
    wait_for("the API server", lambda: subprocess.run(["kubectl", "get", "--raw=/readyz"], capture_output=True).returncode == 0)
    create_nodes()
    labels = {"pod-security.kubernetes.io/enforce": "restricted", "pod-security.kubernetes.io/warn": "restricted"}
    create("/api/v1/namespaces", {"metadata": {"name": NAMESPACE, "labels": labels}})
    common = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0"
    spawn(f"kube-controller-manager {common} --controllers={CONTROLLERS}")
    spawn(f"kube-scheduler {common}")
    # The zeros stop kube-proxy from changing the conntrack limits of the host.
    spawn(
        "kube-proxy --kubeconfig=kubeconfig --hostname-override=node-a --masquerade-all --conntrack-max-per-core=0 "
        "--conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0"
    )
    wait_for("the default service account", lambda: items("serviceaccounts"))


def create_network():
    commands = ["link set lo up", "link add pods type bridge", f"address add {GATEWAY}/24 dev pods", "link set pods up"]
    # A bridge otherwise takes the lowest MAC address of its ports, which changes when a pod stops.
    commands += ["link set pods address 02:00:00:00:00:01", "route add default dev pods"]
    commands += [f"address add {address}/32 dev pods" for address in NODES.values()]
    run("ip", "-batch", "-", stdin="\n".join(commands))
    with open("/proc/sys/net/ipv4/ip_forward", "w") as setting:
        setting.write("1")


def create_nodes():
    capacity = {"cpu": "8", "memory": "32Gi", "pods": "100"}
    for name, address in NODES.items():
        labels = {"kubernetes.io/hostname": name, "topology.kubernetes.io/zone": name.replace("node", "zone")}
        status = {
            "capacity": capacity,
            "addresses": [{"type": "InternalIP", "address": address}],
            "conditions": [{"type": "Ready", "status": "True"}],
        }
        create("/api/v1/nodes", {"metadata": {"name": name, "labels": labels}, "status": status})
