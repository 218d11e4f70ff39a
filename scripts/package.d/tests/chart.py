"""Installs the chart, and grows, restarts and shrinks its cluster while a client writes."""

import json
import os
import re
import shutil
import subprocess
import threading

from containers import DEADLINE_S, HOST, ROOT, SERVER, WORK, Failed, forward, give_name, prepare, run, until
from kube import PODS, api, certificate, start_cluster

CHART = f"'{ROOT}/scripts/chart' --set image.repository=helix --set-json 'config={{\"helix.wal.segment.bytes\":8388608}}'"
SECURED = "tls.secret=tls,tls.peerSecret=peer,logins.secret=logins"
EVERYTHING = (
    f"{SECURED},external.enabled=true,external.type=NodePort,racksFromZones=true,registry.enabled=true,"
    "remoteStore.url=s3://tests/tiers,remoteStore.secret=store,backup.url=s3://tests/backup,backup.secret=store,"
    "backup.args={--every=5s},monitoring.podMonitor=true,monitoring.rules=true,monitoring.secret=scraper,"
    "external.tlsSecret=outside,priorityClassName=high,extraEnv[0].name=NOTE,extraEnv[0].value=/notes/text,"
    "extraVolumes[0].name=notes,extraVolumes[0].configMap.name=notes,"
    "extraVolumeMounts[0].name=notes,extraVolumeMounts[0].mountPath=/notes,storage.volumes=2"
)
KCAT = (
    f"kcat -b {HOST}:30094,{HOST}:30095 -X security.protocol=SASL_SSL -X ssl.ca.location=outside/ca.crt "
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
    release = name if name == "helix" else f"{name}-release --set fullnameOverride={name}"
    return f"helm upgrade {release} {CHART} --install --reuse-values --set '{values}'"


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


def await_id(name):
    """Returns the id of the running cluster, once the ConfigMap has it."""
    give_name(PODS[f"{name}-0"].container.address, f"{name}.default.svc")
    cluster = json.loads(in_pod(f"{name}-0", "cluster --json"))["cluster_id"]
    until(f"the id of {name} is kept", lambda: api(f"configmaps/{name}-cluster-id")["data"]["id"] == cluster)
    return cluster


def create_prerequisites():
    nodes = "DNS:*.helix-nodes.default.svc,DNS:*.single-nodes.default.svc"
    certificate("tls", f"{nodes},DNS:helix.default.svc,DNS:single.default.svc")
    certificate("peer", nodes)
    certificate("outside", f"IP:{HOST}")
    run("kubectl create secret tls outside --cert=outside/tls.crt --key=outside/tls.key")
    run("kubectl create priorityclass high --value=1000")
    run("kubectl create configmap notes --from-literal=text=hello")
    # Only the pods of the default namespace run.
    run("kubectl create namespace idle")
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
        "nodes=3 --set-json 'config={\"log.retention.ms\":9223372036854775807}'": "put it in quotes",
        "tls.secret=a,tls.peerSecret=a": "one of its own",
        "remoteStore.url=s3://a": "Set remoteStore.secret",
        "backup.url=s3://a": "Set backup.secret",
        r"'podLabels.app\.kubernetes\.io/name=a'": "remove it from podLabels",
        "resources.limit.memory=4Gi": "'limit'",
        "storage.size=1.2.3Gi": "/storage/size",
        "fullnameOverride=a.b": "has no dot",
        "enabled=false": "condition",
        "external.tlsSecret=a": "needs tls.secret",
        f"{SECURED},tls.alsoPlaintext=true": "logins.acls=false",
        "extraEnv[0].name=HELIX_DATA_DIR": "remove it from extraEnv",
        f"{SECURED},extraEnv[0].name=HELIX_USERS_FILE": "remove it from extraEnv",
        "extraVolumes[0].name=data": "rename yours",
        "extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/data/wal": "outside /data",
        "storage.volumes=0": "/storage/volumes",
        "storage.volumes=2,extraVolumes[0].name=data2": "rename yours",
        "storage.volumes=2,extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/data2": "outside /data2",
    }.items():
        assert advice in refusal(f"helm template {CHART} --set {invalid}"), invalid
    # Forgotten values must not open the nodes by name.
    assert not re.search("authorizer.class.name|helix.peer.security", run(f"helm template {CHART}"))
    assert "authorizer.class.name=\n" in run(f"helm template {CHART} --set {SECURED},logins.acls=false")


def consent(command):
    return re.search(r" --set \S*acceptDataRisk=\S+", refusal(command))[0]


def await_volume(name):
    until(f"{name} has a volume", lambda: run(f"kubectl get -n idle pvc data-{name}-0"))


def dropped_values():
    names = """log.retention.ms log.retention.minutes log.retention.hours log.retention.bytes log.cleanup.policy
        offsets.retention.minutes log.cleaner.enable write-durability helix.write.durability delete.topic.enable
        log.flush.interval.messages min.insync.replicas default.replication.factor transaction.state.log.min.isr
        offsets.topic.replication.factor group.share.delivery.count.limit"""
    config = dict.fromkeys(names.split(), 1)
    variables = [
        {"name": "HELIX_LOG_RETENTION_MS", "value": "-1"},
        {"name": "KAFKA_CFG_DELETE_TOPIC_ENABLE", "valueFrom": {"secretKeyRef": {"name": "a", "key": "b"}}},
    ]
    stores = {it: {"url": "s3://a", "secret": "a"} for it in ("remoteStore", "backup")}
    given = {"config": config, "extraEnv": variables, "racksFromZones": True} | stores
    (WORK / "kept.json").write_text(json.dumps(given))
    bare = f"helm upgrade --install -n idle kept '{ROOT}/scripts/chart' --set image.repository=helix"
    whole = f"{bare} -f kept.json"
    expected = {*config, *(it["name"] for it in variables), "remoteStore.url", "backup.url", "its racks"}

    def lost(command):
        return set(re.search(r"would lose (.*)\. That", refusal(command))[1].split(", "))

    run(f"{whole} --set config.log-level=debug")
    await_volume("kept")
    assert lost(bare) == expected
    assert lost(f"{whole} --set extraEnv[0].value=") == {"HELIX_LOG_RETENTION_MS"}
    assert "fullnameOverride=kept" in refusal(f"{whole} --set fullnameOverride=other")
    unsaved = f"{whole} --set backup.url="
    code = consent(unsaved)
    assert lost(bare + code) == expected
    run(unsaved + code)
    run(whole + code)
    assert lost(unsaved + code) == {"backup.url"}
    run("helm uninstall -n idle kept")
    assert lost(bare) == expected
    run(f"{whole} --set extraEnv[2].name=HELIX_AUTHORIZER_CLASS_NAME,extraEnv[2].value=StandardAuthorizer")
    assert "lessSecureRevision=2" in refusal(whole)


def earlier_values():
    """--reuse-values also reuses the defaults of the earlier chart, which lack newer keys."""
    defaults = shutil.copytree(ROOT / "scripts/chart", WORK / "earlier") / "values.yaml"
    newer = r"fullnameOverride|keepClusterId|acceptDataRisk|tlsSecret|alsoPlaintext|priorityClassName|volumes|extra\w+"
    defaults.write_text(re.sub(rf"(?m)^ *({newer}):.*", "", defaults.read_text()))
    run("helm install -n idle earlier ./earlier --set image.repository=helix")
    run(f"helm upgrade -n idle earlier '{ROOT}/scripts/chart' --reuse-values")
    assert api("/apis/apps/v1/namespaces/idle/statefulsets/earlier")["metadata"]["generation"] == 1


def dependency():
    run("helm create shop")
    helix = {"name": "helix", "version": "*", "repository": f"file://{ROOT}/scripts/chart"}
    aliases = [helix | {"alias": it, "condition": f"{it}.enabled"} for it in "ab"]
    with (WORK / "shop/Chart.yaml").open("a") as chart:
        print("dependencies:", json.dumps(aliases), file=chart)
    run("helm dependency build shop")
    common = "./shop -n idle --set global.team=a,a.image.repository=helix,b.image.repository=helix"
    assert "may use the name other" in refusal(f"helm template other {common}")
    shop = f"helm upgrade --install shop {common}"
    assert "set a.fullnameOverride" in refusal(f"{shop},b.enabled=false")
    run(f"{shop},b.enabled=false,a.fullnameOverride=orders")
    await_volume("orders")
    run(f"{shop},a.fullnameOverride=orders,b.fullnameOverride=logs")
    for name in ("orders", "logs"):
        selector = api(f"/api/v1/namespaces/idle/services/{name}")["spec"]["selector"]
        assert selector["app.kubernetes.io/instance"] == name
    renamed = f"{shop},a.fullnameOverride=sales,b.fullnameOverride=logs"
    assert "a.fullnameOverride=orders" in refusal(renamed)
    run(renamed + consent(renamed))
    run(renamed)
    assert "unused" not in run(f"helm template unused {CHART} --set '{EVERYTHING},fullnameOverride=a'")


class Load(threading.Thread):
    """Writes numbers from outside the cluster."""

    def __init__(self, kcat=KCAT):
        super().__init__(daemon=True)
        self.kcat = kcat
        self.count, self.enough, self.is_acknowledged = 0, threading.Event(), False

    def run(self):
        command = f"{self.kcat} -P -E -t numbers -X enable.idempotence=true 2>load.log"
        with subprocess.Popen(command, shell=True, stdin=subprocess.PIPE, text=True) as kcat:
            while not self.enough.wait(0.1):
                print(*range(self.count, self.count + 200), sep="\n", file=kcat.stdin, flush=True)
                self.count += 200
        self.is_acknowledged = kcat.returncode == 0

    def verify(self):
        self.enough.set()
        self.join(DEADLINE_S)
        assert self.is_acknowledged
        assert sorted(map(int, run(f"{self.kcat} -C -t numbers -e -q").split())) == list(range(self.count))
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
    assert "data2-helix-4" in notes


def secured_cluster():
    run(upgrade("helix", EVERYTHING))
    assert [it["rack"] for it in await_nodes("helix", 3)] == ["a", "b", "c"]
    await_id("helix")
    open_node_ports(range(3))
    assert (
        run("curl -fsS --cacert tls/ca.crt -u admin:secret https://helix.default.svc:8081/subjects") == "[]"
    )
    in_pod("helix-0", "doctor")
    for pod in PODS.values():
        assert (pod.container.run("cat $NOTE"), pod.spec["priority"]) == ("hello", 1000)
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
    assert "storage.volumes=2" in refusal(upgrade("helix", "storage.volumes=1"))
    assert "would lose helix.users.file" in refusal(f"helm upgrade helix {CHART} --set storage.volumes=2")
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
    assert "fullnameOverride=single" in refusal(f"helm upgrade single-release {CHART}")


def more_volumes():
    """Follows the manual, with the cluster that has grown from a single node."""
    command = upgrade("single", "storage.volumes=2")
    assert "Several disks" in refusal(command)
    run("kubectl delete statefulset single --cascade=orphan")
    run(command)
    for pod in ("single-0", "single-1", "single-2"):
        run(f"kubectl delete pod {pod}")
        until(f"{pod} is ready", lambda pod=pod: run(f"kubectl wait --for=condition=Ready pod/{pod}"))
        metrics = run(f"curl -fsS {PODS[pod].container.address}:9644/metrics")
        assert 'helix_log_dir_offline{path="/data2"} 0' in metrics
    await_nodes("single", 3)
    assert in_pod("single-2", "consume greetings") == "hello\n"


def securing():
    """Secures the cluster that has grown from a single node, while a client without TLS writes."""
    assert "peerSecurity=both" in refusal(upgrade("single", SECURED))
    in_pod("single-0", "topics create numbers --replication-factor 3")
    load = Load("kcat -b single-0.single-nodes.default.svc")
    load.start()
    for step in (
        "tls.peerSecret=peer,tls.peerSecurity=both",
        f"{SECURED},tls.peerSecurity=tls,tls.alsoPlaintext=true,logins.acls=false",
    ):
        run(upgrade("single", step))
        await_nodes("single", 3)
    load.verify()
    run(upgrade("single", "tls.alsoPlaintext=false"))
    await_nodes("single", 3)
    refusal(f"{load.kcat} -L -m 2")
    assert "lessSecureRevision" in refusal(upgrade("single", "tls.alsoPlaintext=true"))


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
    run("helm uninstall single-release")
    assert "data-single-1 is of a larger cluster" in refusal(upgrade("single", "nodes=1"))


def stopping_together():
    """Applies the rendered chart, as Argo CD does, and deletes two pods at once."""
    run("kubectl apply -f -", run(f"helm template plain {CHART}"))
    await_nodes("plain", 3)
    in_pod("plain-0", "topics create numbers")
    pods = [PODS[f"plain-{it}"] for it in (1, 2)]
    for pod in pods:
        assert pod.passes(pod.wanted["lifecycle"]["preStop"])
    processes = [it.container.process for it in pods]
    for process in processes:
        process.terminate()
    until("the second node waits", lambda: "waiting for node 1 to be back" in pods[1].container.log())
    in_pod("plain-0", "produce numbers", "1")
    assert [it.wait(DEADLINE_S) for it in processes] == [0, 0]
    until("all nodes are back", lambda: in_pod("plain-0", "cluster health"))


def blank_volumes():
    """Goes on with the rendered chart."""
    first, pods = await_id("plain"), [f"plain-{it}" for it in range(3)]
    run("kubectl delete statefulset plain --cascade=orphan")
    run(["kubectl", "delete", "pod", "--now", *pods])
    for pod in pods:
        shutil.rmtree(WORK / f"data-{pod}")
        del PODS[pod]
    run("kubectl apply -f -", run(f"helm template plain {CHART}"))
    until(
        "the blank nodes only join",
        lambda: (
            all(it in PODS and PODS[it].container.process for it in pods)
            and all("waiting for a node of the cluster" in PODS[it].container.log() for it in pods)
        ),
    )
    for command in re.findall("kubectl delete .*", PODS["plain-0"].container.log()):
        run(command)
    await_nodes("plain", 3)
    assert await_id("plain") != first


if __name__ == "__main__":
    prepare()
    start_cluster()
    create_prerequisites()
    values()
    dropped_values()
    earlier_values()
    dependency()
    secured_cluster()
    single_node()
    more_volumes()
    securing()
    slips()
    stopping_together()
    blank_volumes()
