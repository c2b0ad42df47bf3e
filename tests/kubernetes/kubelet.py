"""Replaces the kubelet, the cluster DNS, a volume provisioner and a load balancer provider.

Each pod runs as a process in its own namespaces, with the arguments, environment, volumes, user and probes of its Pod
object. The binary under test replaces the image, and every pod gets a new IP address.
"""

import base64
import http.client
import itertools
import os
import re
import signal
import ssl
import subprocess
import threading
import time
import traceback
from pathlib import Path

from control_plane import GATEWAY, NAMESPACE, NODES, api, create, failures, items, namespaced, run

# The hosts file is overwritten in place at a fixed size, so that a reader never finds it truncated.
HOSTS_BYTES = 4096


def in_background(function):
    def report():
        try:
            function()
        except Exception:
            failures.append(traceback.format_exc())

    thread = threading.Thread(target=report, daemon=True)
    thread.start()
    return thread


def read_data(resource, name):
    """Returns the entries of a Secret or ConfigMap."""
    data = api("GET", namespaced(f"{resource}/{name}"))["data"]
    return {key: base64.b64decode(value).decode() if resource == "secrets" else value for key, value in data.items()}


class Kubelet:
    def __init__(self, binary, scratch):
        self.binary, self.scratch = binary, scratch
        # The pods that have been started, by UID.
        self.pods = {}
        # Names outside the cluster domain, with their addresses.
        self.external_names = {}
        # How long a pod's hostname keeps resolving to its previous address, as with the cache of CoreDNS.
        self.dns_cache_seconds = 0
        self.dns_cache = {}
        # Called with each Pod before its container starts.
        self.before_start = lambda pod: None
        self.numbers = itertools.count(2)
        (scratch / "hosts").write_text("127.0.0.1 localhost\n")
        (scratch / "nsswitch.conf").write_text("hosts: files\n")
        for name in ["hosts", "nsswitch.conf"]:
            run("mount", "--bind", scratch / name, f"/etc/{name}")
        in_background(self.watch)

    def watch(self):
        while True:
            self.provision_volumes()
            self.publish_names()
            for description in items("pods"):
                uid = description["metadata"]["uid"]
                if uid in self.pods:
                    self.pods[uid].description = description
                elif "nodeName" in description["spec"]:
                    self.pods[uid] = Pod(self, description, next(self.numbers))
                    in_background(self.pods[uid].run)
            time.sleep(0.3)

    def pod(self, name):
        """Returns the latest pod with this name."""
        return [pod for pod in list(self.pods.values()) if pod.name == name][-1]

    def provision_volumes(self):
        for claim in items("persistentvolumeclaims"):
            name = claim["metadata"]["name"]
            directory = self.scratch / name
            if not directory.exists():
                (directory / "lost+found").mkdir(mode=0o700, parents=True)
                spec = {
                    "capacity": claim["spec"]["resources"]["requests"],
                    "accessModes": claim["spec"]["accessModes"],
                    "hostPath": {"path": str(directory)},
                    "claimRef": {"namespace": NAMESPACE, "name": name},
                }
                create("/api/v1/persistentvolumes", {"metadata": {"name": name}, "spec": spec})

    def publish_names(self):
        names = {"localhost": "127.0.0.1", **self.external_names}
        domain = f"{NAMESPACE}.svc.cluster.local"
        for service in items("services"):
            name, spec = service["metadata"]["name"], service["spec"]
            if spec["clusterIP"] != "None":
                names[f"{name}.{domain}"] = spec["clusterIP"]
            if spec["type"] == "LoadBalancer":
                address = spec["clusterIP"].replace("10.2.", "10.3.")
                names[service["metadata"]["annotations"]["external-dns.alpha.kubernetes.io/hostname"]] = address
                if not service["status"]["loadBalancer"]:
                    status = {"loadBalancer": {"ingress": [{"ip": address}]}}
                    api("PATCH", namespaced(f"services/{name}/status"), {"status": status})
        for endpoints in items("endpointslices", "apis/discovery.k8s.io/v1"):
            service = endpoints["metadata"]["labels"]["kubernetes.io/service-name"]
            for endpoint in endpoints["endpoints"] or []:
                if "hostname" in endpoint and endpoint["conditions"]["ready"]:
                    names[f"{endpoint['hostname']}.{service}.{domain}"] = endpoint["addresses"][0]
        now = time.monotonic()
        for name, address in names.items():
            cached, confirmed_at = self.dns_cache.get(name, (address, now))
            if cached == address or now - confirmed_at >= self.dns_cache_seconds:
                self.dns_cache[name] = (address, now)
            names[name] = self.dns_cache[name][0]
        text = "".join(f"{address} {name}\n" for name, address in names.items())
        with open(self.scratch / "hosts", "r+") as hosts:
            hosts.write(text.ljust(HOSTS_BYTES, "\n"))


class Pod:
    def __init__(self, kubelet, description, number):
        self.kubelet, self.description = kubelet, description
        self.name, self.spec = description["metadata"]["name"], description["spec"]
        [self.container] = self.spec["containers"]
        self.address, self.link = f"10.1.0.{number}", f"pod{number}"
        self.directory = kubelet.scratch / f"{self.name}.{number}"
        self.log = kubelet.scratch / f"{self.name}.{number}.log"
        self.process = self.pid = None
        # A container that exits is not restarted, so that a scenario notices it.
        self.has_crashed = False

    def is_deleted(self):
        return "deletionTimestamp" in self.description["metadata"]

    def run(self):
        self.report(ready=False)
        self.start()
        if self.spec["restartPolicy"] == "Never":
            self.report(ready=False, phase="Failed" if self.process.wait() else "Succeeded")
            return
        self.probe_until_deleted()
        if not self.has_crashed:
            os.kill(self.pid, signal.SIGTERM)
            code = self.process.wait(self.spec["terminationGracePeriodSeconds"])
            assert code == 0, f"{self.name} exited with code {code} after SIGTERM"
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.description["metadata"]["uid"]}}
        api("DELETE", namespaced(f"pods/{self.name}"), options)

    def report(self, ready, phase="Running"):
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        condition = {"type": "Ready", "status": str(ready), "lastTransitionTime": now}
        status = {"phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}], "conditions": [condition]}
        patched = api("PATCH", namespaced(f"pods/{self.name}/status"), {"status": status})
        assert patched["kind"] == "Pod", patched

    def environment(self):
        def value(variable):
            source = variable.get("valueFrom", {})
            if secret := source.get("secretKeyRef"):
                return read_data("secrets", secret["name"])[secret["key"]]
            if not source:
                return variable["value"]
            path = source["fieldRef"]["fieldPath"]
            if label := re.fullmatch(r"metadata\.labels\['(.*)'\]", path):
                return self.description["metadata"]["labels"].get(label[1], "")
            return {"status.hostIP": NODES[self.spec["nodeName"]], "status.podIP": self.address}[path]

        return {variable["name"]: value(variable) for variable in self.container["env"]}

    def update_volume(self, volume):
        """Creates or updates a volume, and returns its directory."""
        claim = volume.get("persistentVolumeClaim")
        directory = self.kubelet.scratch / claim["claimName"] if claim else self.directory / volume["name"]
        if claim:
            os.chown(directory, 0, self.spec["securityContext"]["fsGroup"])
            directory.chmod(0o2770)
            return directory
        directory.mkdir(parents=True, exist_ok=True)
        if "emptyDir" in volume:
            directory.chmod(0o777)
            return directory
        secret = volume.get("secret")
        data = read_data("secrets", secret["secretName"]) if secret else read_data("configmaps", volume["configMap"]["name"])
        # As in a real pod, the entries are symbolic links into a directory.
        (directory / "..data").mkdir(exist_ok=True)
        for key, value in data.items():
            (directory / "..new").write_text(value)
            (directory / "..new").rename(directory / "..data" / key)
            if not (directory / key).is_symlink():
                (directory / key).symlink_to(f"..data/{key}")
        return directory

    def as_container_user(self):
        """Returns the command prefix that applies the security context and the environment."""
        context = self.spec["securityContext"]
        user = [f"--reuid={context['runAsUser']}", f"--regid={context['runAsGroup']}", f"--groups={context['fsGroup']}"]
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        return ["setpriv", *user, "--no-new-privs", "--bounding-set=-all", "env", "-i", "PATH=/image:/usr/bin", *variables]

    def start(self):
        self.variables = self.environment()
        volumes = {volume["name"]: self.update_volume(volume) for volume in self.spec["volumes"]}
        mounts = [f"{self.kubelet.binary}:/image/barnabas:ro"]
        mounts += [f"/etc/{name}:/etc/{name}:ro" for name in ["hosts", "nsswitch.conf"]]
        if limit := self.container["resources"].get("limits", {}).get("memory"):
            # The limit is visible, but it is not enforced.
            (self.directory / "memory.max").write_text(str(int(limit[:-2]) << {"Mi": 20, "Gi": 30}[limit[-2:]]))
            mounts.append(f"{self.directory}/memory.max:/sys/fs/cgroup/memory.max:ro")
        for mount in self.container["volumeMounts"]:
            mounts.append(f"{volumes[mount['name']]}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        arguments = [re.sub(r"\$\((\w+)\)", lambda name: self.variables[name[1]], word) for word in self.container["args"]]
        program = self.container.get("command", ["barnabas"])
        command = ["unshare", "--net", "--mount", "--pid", "--fork", Path(__file__).with_name("container")]
        command += [self.directory / "root", *mounts, "--", *self.as_container_user(), *program, *arguments]
        with open(self.log, "w") as log:
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log)
        while not (child := subprocess.run(["pgrep", "-P", str(self.process.pid)], capture_output=True).stdout):
            assert self.process.poll() is None, self.log.read_text()
        self.pid = int(child)
        outside = f"link add {self.link} type veth peer name eth0 netns {self.pid}\nlink set {self.link} master pods up"
        run("ip", "-batch", "-", stdin=f"{outside}\nlink set {self.link} type bridge_slave hairpin on")
        inside = f"link set lo up\naddress add {self.address}/24 dev eth0\nlink set eth0 up\nroute add default via {GATEWAY}"
        run("nsenter", f"--target={self.pid}", "--net", "ip", "-batch", "-", stdin=inside)
        self.kubelet.before_start(self)
        self.process.stdin.close()

    def exec(self, command, **options):
        """Runs a command in the container, like `kubectl exec`."""
        enter = ["nsenter", f"--target={self.pid}", "--net", "--mount", "--pid", "--root", "--wd"]
        return run(*enter, *self.as_container_user(), *command.split(), **options)

    def get(self, port_name, path, timeout, headers=None, scheme="HTTP"):
        """Returns the status and the body of an HTTP response, or None and the error."""
        [port] = [port["containerPort"] for port in self.container["ports"] if port["name"] == port_name]
        if scheme == "HTTPS":
            # The kubelet does not verify certificates.
            context = ssl._create_unverified_context()
            connection = http.client.HTTPSConnection(self.address, port, timeout=timeout, context=context)
        else:
            connection = http.client.HTTPConnection(self.address, port, timeout=timeout)
        try:
            connection.request("GET", path, headers=headers or {})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            return None, str(error)
        finally:
            connection.close()

    def probe_until_deleted(self):
        due = {"startupProbe": 0}
        failed = dict.fromkeys(["startupProbe", "livenessProbe", "readinessProbe"], 0)
        is_ready = False
        while not self.is_deleted():
            time.sleep(0.1)
            if not self.has_crashed and self.process.poll() is not None:
                self.has_crashed, due = True, {}
                self.report(ready=False)
            for kind in [kind for kind, at in due.items() if at <= time.monotonic()]:
                probe = self.container[kind]
                due[kind] = time.monotonic() + probe["periodSeconds"]
                request = probe["httpGet"]
                status, _ = self.get(request["port"], request["path"], probe["timeoutSeconds"], scheme=request["scheme"])
                failed[kind] = 0 if status == 200 else failed[kind] + 1
                has_failed = failed[kind] >= probe["failureThreshold"]
                if kind != "readinessProbe":
                    assert not has_failed, f"The {kind} of {self.name} failed"
                elif has_failed if is_ready else status == 200:
                    is_ready = not is_ready
                    self.report(is_ready)
                if kind == "startupProbe" and status == 200:
                    due = {"livenessProbe": 0, "readinessProbe": 0}
