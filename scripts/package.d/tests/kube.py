"""A real control plane of Kubernetes, and a stand-in for its scheduler and kubelets that runs pods as processes."""

import base64
import json
import os
import re
import ssl
import threading
import time
import traceback
import urllib.request

from containers import HOST, WORK, Container, Failed, forward, run, start, succeeds, until

URL = "https://127.0.0.1:6443"
ZONES = "abc"
PODS = {}


def api(path, method="GET", body=None):
    kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
    url = URL + (path if path[0] == "/" else f"/api/v1/namespaces/default/{path}")
    headers = {"Authorization": "Bearer secret", "Content-Type": kind}
    request = urllib.request.Request(url, body and json.dumps(body).encode(), headers, method=method)
    try:
        with urllib.request.urlopen(
            request, context=ssl.create_default_context(cafile="api/ca.crt")
        ) as response:
            return json.load(response)
    except OSError as error:
        raise Failed(f"{method} {path}: {error}") from error


def certificate(folder, names):
    """Each has an authority of its own."""
    (WORK / folder).mkdir()
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    run(f"{new} -subj /CN=ca -addext keyUsage=keyCertSign -keyout {folder}.key -out {folder}/ca.crt")
    run(
        f"{new} -subj /CN={folder} -CA {folder}/ca.crt -CAkey {folder}.key -addext subjectAltName={names} "
        f"-addext basicConstraints=CA:FALSE -keyout {folder}/tls.key -out {folder}/tls.crt"
    )


def start_cluster():
    certificate("api", f"IP:127.0.0.1,IP:{HOST}")
    (WORK / "tokens").write_text("secret,admin,1,system:masters\n")
    os.environ.update(KUBECONFIG=str(WORK / "kubeconfig"), HOME=str(WORK))
    run(f"kubectl config set-cluster test --server={URL} --certificate-authority=api/ca.crt")
    run("kubectl config set-credentials admin --token=secret")
    run("kubectl config set-context test --cluster=test --user=admin")
    run("kubectl config use-context test")
    start("etcd", ["etcd", "--data-dir=/run/etcd"])
    server = f"""kube-apiserver --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1
        --advertise-address={HOST} --tls-cert-file=api/tls.crt --tls-private-key-file=api/tls.key
        --authorization-mode=RBAC --token-auth-file=tokens
        --service-account-issuer={URL} --service-account-key-file=api/tls.crt
        --service-account-signing-key-file=api/tls.key --feature-gates=PodTopologyLabelsAdmission=true"""
    start("apiserver", server.split())
    until("Kubernetes runs", lambda: api("/api/v1/namespaces/default"))
    forward(HOST, 6443, "127.0.0.1:6443")
    controllers = (
        "--controllers=statefulset,deployment,replicaset,serviceaccount,pvc-protection,garbagecollector"
    )
    manager = (
        f"kube-controller-manager --kubeconfig=kubeconfig --leader-elect=false --secure-port=0 {controllers}"
    )
    start("controllers", manager.split())
    run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted")
    for zone in ZONES:
        api(
            "/api/v1/nodes",
            "POST",
            {"metadata": {"name": zone, "labels": {"topology.kubernetes.io/zone": zone}}},
        )
    threading.excepthook = end_test
    threading.Thread(target=schedule, daemon=True).start()


def end_test(failure):
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def schedule():
    seen = set()
    while True:
        for about in (it["metadata"] for it in api("pods")["items"] if it["metadata"]["uid"] not in seen):
            seen.add(about["uid"])
            name, zone = about["name"], ZONES[int(about["labels"].get("apps.kubernetes.io/pod-index", 0)) % 3]
            api(
                f"pods/{name}/binding",
                "POST",
                {"metadata": {"name": name}, "target": {"kind": "Node", "name": zone}},
            )
            PODS[name] = Pod(api(f"pods/{name}"))
            threading.Thread(target=PODS[name].live, daemon=True).start()
        time.sleep(1)  # Polls for new pods.


def contents(kind, name):
    if kind.startswith("configMap"):
        return api(f"configmaps/{name}")["data"]
    return {key: base64.b64decode(value).decode() for key, value in api(f"secrets/{name}")["data"].items()}


class Pod:
    def __init__(self, pod):
        self.about, self.spec, (self.wanted,) = pod["metadata"], pod["spec"], pod["spec"]["containers"]
        self.path, self.last_end, self.restarts = f"pods/{self.about['name']}", {}, 0
        volumes = {it["name"]: it for it in self.spec["volumes"]}
        self.mounts = {it["mountPath"]: volumes[it["name"]] for it in self.wanted["volumeMounts"]}
        claims = {
            path: claim["claimName"]
            for path, it in self.mounts.items()
            if (claim := it.get("persistentVolumeClaim"))
        }
        host = f"{self.about['name']}.{self.spec.get('subdomain', 'pods')}.default.svc"
        variables = {"KUBERNETES_SERVICE_HOST": HOST, "KUBERNETES_SERVICE_PORT": "6443"}
        self.container = Container(
            host, variables, claims, self.wanted["securityContext"]["readOnlyRootFilesystem"]
        )

    def value(self, variable):
        if "value" in variable:
            return self.container.expand(variable["value"])
        ((kind, source),) = variable["valueFrom"].items()
        if kind != "fieldRef":
            if source.get("optional") and not succeeds(f"kubectl get configmap {source['name']}"):
                return ""
            return contents(kind, source["name"])[source["key"]]
        return self.field(source["fieldPath"])

    def field(self, path):
        if path == "status.hostIP":
            return HOST
        kind, key = re.fullmatch(r"metadata\.(\w+)\['(.*)'\]", path).groups()
        return self.about[kind].get(key, "")

    def files(self, kind, source):
        if kind == "projected":
            request = api(f"serviceaccounts/{self.spec['serviceAccountName']}/token", "POST", {"spec": {}})
            authority = (WORK / "api/ca.crt").read_text()
            return {"token": request["status"]["token"], "ca.crt": authority, "namespace": "default"}
        if kind == "downwardAPI":
            return {it["path"]: self.field(it["fieldRef"]["fieldPath"]) for it in source["items"]}
        files = contents(kind, source.get("name") or source["secretName"])
        return {it["path"]: files[it["key"]] for it in source.get("items", [])} or files

    def write_files(self):
        for path, volume in self.mounts.items():
            for kind in volume.keys() & {"configMap", "downwardAPI", "projected", "secret"}:
                source, folder = volume[kind], self.container.root / path[1:]
                folder.mkdir(parents=True, exist_ok=True)
                for name, text in self.files(kind, source).items():
                    new = folder / "new"
                    new.write_text(text)
                    new.chmod(source["defaultMode"])
                    os.chown(new, 0, self.spec["securityContext"]["fsGroup"])
                    new.rename(folder / name)

    def start(self):
        self.write_files()
        for source in self.wanted.get("envFrom", []):
            self.container.variables |= contents("secret", source["secretRef"]["name"])
        for variable in self.wanted["env"]:
            self.container.variables[variable["name"]] = self.value(variable)
        self.container.start(
            *([*map(self.container.expand, self.wanted.get(it, []))] for it in ("args", "command"))
        )

    def passes(self, action):
        if action and "httpGet" in action:
            return succeeds(
                "curl -fkm 5 {scheme}://{}:{port}{path}".format(self.container.address, **action["httpGet"])
            )
        return not action or succeeds(self.container.within(action["exec"]["command"]))

    def report(self, state, is_ready):
        status = {"name": self.wanted["name"], "image": self.wanted["image"], "ready": is_ready}
        status |= {"restartCount": self.restarts, "state": state, "lastState": self.last_end}
        conditions = [{"type": "Ready", "status": str(is_ready)}]
        whole = {"phase": "Running", "conditions": conditions, "containerStatuses": [status]}
        api(f"{self.path}/status", "PATCH", {"status": whole})

    def is_deleted(self):
        return "deletionTimestamp" in api(self.path)["metadata"]

    def watch(self):
        """Returns when the container has ended, or has to."""
        has_started, failures, liveness = False, 0, self.wanted.get("livenessProbe", {})
        while self.container.process.poll() is None and not self.is_deleted():
            has_started = has_started or self.passes(self.wanted.get("startupProbe"))
            self.report({"running": {}}, has_started and self.passes(self.wanted.get("readinessProbe")))
            failures = failures + 1 if has_started and not self.passes(liveness) else 0
            if failures == liveness.get("failureThreshold"):
                return
            try:
                self.write_files()
            except Failed as failure:
                print("the earlier files stay:", failure)
            time.sleep(2)  # The period of probes.

    def live(self):
        while not self.is_deleted():
            self.start()
            self.watch()
            has_grace = api(self.path)["metadata"].get("deletionGracePeriodSeconds") != 1
            if self.container.process.poll() is None and has_grace:
                self.passes(self.wanted.get("lifecycle", {}).get("preStop"))
            code = self.container.stop()
            has_message = code and self.wanted["terminationMessagePolicy"] == "FallbackToLogsOnError"
            message = self.container.log()[-2048:] if has_message else ""
            self.last_end, self.restarts = (
                {"terminated": {"exitCode": code, "message": message}},
                self.restarts + 1,
            )
            self.report({"waiting": {"reason": "CrashLoopBackOff"}}, False)
            time.sleep(min(self.restarts, 5))  # As a kubelet backs off.
        api(f"{self.path}?gracePeriodSeconds=0", "DELETE")
