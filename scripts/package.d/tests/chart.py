"""Installs the chart, and grows, restarts and shrinks its cluster while a client writes."""

import json
import os
import re
import subprocess
import threading

from containers import DEADLINE_S, HOST, ROOT, SERVER, WORK, Failed, forward, give_name, prepare, run, until
from kube import PODS, api, certificate, start_cluster

CHART = f"'{ROOT}/scripts/chart' --set image.repository=helix --set-json 'config={{\"helix.wal.segment.bytes\":8388608}}'"
SECURED = "tls.secret=tls,tls.peerSecret=peer,logins.secret=logins"
EVERYTHING = (
    f"{SECURED},external.enabled=true,external.type=NodePort,racksFromZones=true,registry.enabled=true,"
    "remoteStore.url=s3://tests/tiers,remoteStore.secret=store,backup.url=s3://tests/backup,backup.secret=store,"
    "backup.args={--every=5s},monitoring.podMonitor=true,monitoring.rules=true,monitoring.secret=scraper"
)
KCAT = (
    f"kcat -b {HOST}:30094,{HOST}:30095 -X security.protocol=SASL_SSL -X ssl.ca.location=tls/ca.crt "
    "-X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=admin -X sasl.password=secret"
)


def refusal(command):
    try:
        run(command)
    except Failed as failure:
        return str(failure).removeprefix(command)
    raise AssertionError(f"not refused: {command}")


def in_pod(name, arguments, text=""):
    return PODS[name].container.run(f"helix-server {arguments}", text)


def upgrade(name, values):
    return f"helm upgrade {name} {CHART} --install --reuse-values --set '{values}'"


def await_nodes(name, count):
    def is_done():
        pods = api(f"/apis/apps/v1/namespaces/default/statefulsets/{name}")
        counts = {pods["status"].get(it) for it in ("replicas", "readyReplicas", "updatedReplicas")}
        return pods["status"].get("observedGeneration") == pods["metadata"]["generation"] and counts == {
            count
        }

    until(f"{name} has {count} ready pods", is_done)
    in_pod(f"{name}-0", "node status --wait")
    nodes = json.loads(in_pod(f"{name}-0", "node status --json"))["nodes"]
    assert len(nodes) == count, nodes
    return nodes


def create_prerequisites():
    certificate("tls", f"DNS:*.helix-nodes.default.svc,DNS:helix.default.svc,IP:{HOST}")
    certificate("peer", "DNS:*.helix-nodes.default.svc")
    (WORK / "users").write_text(run([SERVER, "user", "admin"], "secret"))
    store = {
        name: value.replace("127.0.0.1", HOST) for name, value in os.environ.items() if name[:4] == "AWS_"
    }
    api("secrets", "POST", {"metadata": {"name": "store"}, "stringData": store})
    forward(HOST, 8333, "127.0.0.1:8333")
    for it in (
        "tls --from-file=tls",
        "peer --from-file=peer",
        "logins --from-file=users --from-literal=password=secret",
    ):
        run(f"kubectl create secret generic {it}")
    # The kinds of the Prometheus operator, without their schemas.
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in ("PodMonitor", "PrometheusRule"):
        plural, group = f"{kind.lower()}s", "monitoring.coreos.com"
        versions = [{"name": "v1", "served": True, "storage": True, "schema": schema}]
        spec = {
            "group": group,
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": versions,
        }
        definition = {"metadata": {"name": f"{plural}.{group}"}, "spec": spec}
        api("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", "POST", definition)
        until(f"{kind} is known", lambda path=f"/apis/{group}/v1/{plural}": api(path))


def values():
    balancers = (
        "external.enabled=true,external.open=true,external.host=kafka-{node}.example.com,tls.secret=tls"
    )
    placed = (
        "nodes=30,storage.className=fast,nodeSelector.disk=ssd,image.pullSecrets={a},serviceAccountName=b"
        ",podLabels.team=a,podAnnotations.note=b,userId=null"
    )
    emptied = f"{EVERYTHING},podAnnotations=null,podLabels=null,monitoring.labels=null"
    for valid in ("nodes=3", balancers, placed, EVERYTHING, emptied):
        run(f"helm lint --strict {CHART} --set '{valid}'")
        run(
            "kubectl create --dry-run=server --warnings-as-errors -f -",
            run(f"helm template {CHART} --set '{valid}'"),
        )
    for invalid, advice in {
        "nodes=2": "3 or more",
        "replicas=5": "'replicas' not allowed",
        "logins.secret=logins": "needs tls.secret",
        "external.enabled=true": "set logins.secret",
        "config.listeners=a": "remove it from config",
        'nodes=3 --set-json \'config={"log.retention.ms":9223372036854775807}\'': "put it in quotes",
        "tls.secret=a,tls.peerSecret=a": "one of its own",
        "remoteStore.url=s3://a": "Set remoteStore.secret",
        "backup.url=s3://a": "Set backup.secret",
        r"'podLabels.app\.kubernetes\.io/name=a'": "remove it from podLabels",
        "resources.limit.memory=4Gi": "'limit'",
        "storage.size=1.2.3Gi": "/storage/size",
    }.items():
        assert advice in refusal(f"helm template {CHART} --set {invalid}"), invalid


class Load(threading.Thread):
    """Writes numbers from outside the cluster."""

    def __init__(self):
        super().__init__(daemon=True)
        self.count, self.enough, self.is_acknowledged = 0, threading.Event(), False

    def run(self):
        command = f"{KCAT} -P -E -t numbers -X enable.idempotence=true 2>load.log"
        with subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, text=True) as kcat:
            while not self.enough.wait(0.1):
                print(*range(self.count, self.count + 200), sep="\n", file=kcat.stdin, flush=True)
                self.count += 200
        self.is_acknowledged = kcat.returncode == 0

    def verify(self):
        self.enough.set()
        self.join(DEADLINE_S)
        assert self.is_acknowledged
        assert sorted(map(int, run(f"{KCAT} -C -t numbers -e -q").split())) == list(range(self.count))
        print(f"each of {self.count} numbers is there once")


def open_node_ports(numbers):
    for number in numbers:
        spec = api(f"services/helix-{number}-external")["spec"]
        (port,), (pod,) = spec["ports"], spec["selector"].values()
        forward(HOST, port["nodePort"], f"{pod}.helix-nodes.default.svc:{port['targetPort']}")


def shrink():
    command = upgrade("helix", "nodes=3")
    for left in (["node drain 4", "node drain 3"], ["node drain 3"]):
        until(
            f"Helm asks for {left}",
            lambda left=left: re.findall(r"helix-server (.*)", refusal(command)) == left,
        )
        in_pod("helix-0", left[0])
    notes = until("Helm agrees", lambda: run(command))
    await_nodes("helix", 3)
    run(re.search("kubectl delete pvc .*", notes)[0])


def secured_cluster():
    run(upgrade("helix", EVERYTHING))
    assert [it["rack"] for it in await_nodes("helix", 3)] == ["a", "b", "c"]
    give_name(PODS["helix-0"].container.address, "helix.default.svc")
    open_node_ports(range(3))
    assert (
        run("curl -fsS --cacert tls/ca.crt -u admin:secret https://helix.default.svc:8081/subjects") == "[]"
    )
    in_pod("helix-0", "doctor")
    in_pod("helix-0", "topics create numbers --partitions 10 --config remote.storage.enable=true")
    load, founders = Load(), [PODS[f"helix-{it}"].container.process for it in range(3)]
    load.start()
    run(upgrade("helix", "nodes=5"))
    open_node_ports((3, 4))
    assert all(it["replicas"] > 0 for it in await_nodes("helix", 5))
    shrink()
    assert [it.poll() for it in founders] == [None] * 3
    run(upgrade("helix", "config.write-durability=fsync"))
    await_nodes("helix", 3)
    assert [it.poll() for it in founders] == [0] * 3
    load.verify()
    (backup,) = (it.container.address for name, it in PODS.items() if "backup" in name)
    until("the topic is saved", lambda: '{topic="numbers"}' in run(f"curl -fsS {backup}:9645/metrics"))
    assert "would lose helix.users.file" in refusal(f"helm upgrade helix {CHART}")
    assert "lessSecureRevision=5" in refusal(upgrade("helix", "logins.acls=false,lessSecureRevision=4"))
    run(upgrade("helix", "logins.acls=false,lessSecureRevision=5") + " --dry-run=server")


def single_node():
    run(upgrade("single", "nodes=1"))
    await_nodes("single", 1)
    in_pod("single-0", "topics create greetings")
    in_pod("single-0", "produce greetings", "hello")
    run(upgrade("single", "nodes=3"))
    await_nodes("single", 3)
    assert in_pod("single-2", "consume greetings") == "hello\n"
    assert "peerSecurity=both" in refusal(upgrade("single", SECURED))


def slips():
    """Goes on with the cluster that has grown from a single node."""
    run(upgrade("single", "nodes=4"))
    await_nodes("single", 4)
    run(upgrade("single", "config.write-durability=fsinc"))
    until("the first new pod fails", lambda: "fsinc" in PODS["single-3"].container.log())
    assert "is valid" in in_pod("single-0", "check")
    in_pod("single-0", "node drain 3")
    command = upgrade("single", "nodes=3,config.write-durability=fsync")
    run(re.search("kubectl annotate .*", refusal(command))[0].replace("NAME", "single-3"))
    run(command)
    await_nodes("single", 3)
    run("helm uninstall single")
    assert "data-single-1 is of a larger cluster" in refusal(upgrade("single", "nodes=1"))


if __name__ == "__main__":
    prepare()
    start_cluster()
    create_prerequisites()
    values()
    secured_cluster()
    single_node()
    slips()
