"""Runs the three pods of docs/kubernetes.yml. A fourth one joins and leaves, as in docs/scaling.md."""

import json
import shutil
import uuid

import yaml
from containers import DEADLINE_S, ROOT, WORK, Container, give_name, prepare, run, until

DOCUMENTS = {it["kind"]: it for it in yaml.safe_load_all((ROOT / "docs/kubernetes.yml").read_text())}
(WANTED,) = DOCUMENTS["StatefulSet"]["spec"]["template"]["spec"]["containers"]
CONFIG_MAPS = {}


def start_pod(number):
    volumes = {it["mountPath"]: f"{it['name']}-{number}" for it in WANTED["volumeMounts"]}
    is_read_only = WANTED["securityContext"]["readOnlyRootFilesystem"]
    pod = Container(f"helix-{number}.helix-nodes", {}, volumes, is_read_only)
    give_name(pod.address, f"{pod.name}.default.svc")
    fields = {
        "metadata.name": f"helix-{number}",
        "metadata.namespace": "default",
        "metadata.labels['apps.kubernetes.io/pod-index']": str(number),
    }
    for variable in WANTED["env"]:
        match variable:
            case {"name": name, "value": value}:
                pod.variables[name] = pod.expand(value)
            case {"name": name, "valueFrom": {"fieldRef": source}}:
                pod.variables[name] = fields[source["fieldPath"]]
            case {"name": name, "valueFrom": {"configMapKeyRef": source}}:
                if source["name"] in CONFIG_MAPS or not source.get("optional"):
                    pod.variables[name] = CONFIG_MAPS[source["name"]][source["key"]]
    pod.start()
    return pod


def act(pod, action):
    return run(pod.within(action["exec"]["command"]))


def await_probes(*pods):
    for probe in ("livenessProbe", "readinessProbe"):
        until(f"{probe} passes", lambda probe=probe: [act(it, WANTED[probe]) for it in pods])


def exchange(pod):
    message = f"{uuid.uuid4()}\n"
    run(f"kcat -P -b {pod.name}:9092 -t greetings -X acks=all", message)
    assert run(f"kcat -C -b {pod.name}:9092 -t greetings -o -1 -e -q") == message


def replace(pods):
    act(pods[0], WANTED["lifecycle"]["preStop"])
    assert pods[0].stop() == 0, pods[0].log()
    exchange(pods[1])
    pods[0] = start_pod(0)
    await_probes(*pods)
    exchange(pods[0])


def add_and_drain(pods):
    fourth = start_pod(3)
    await_probes(*pods, fourth)
    exchange(fourth)
    pods[0].run("helix-server node drain 3")
    assert fourth.process.wait(DEADLINE_S) == 0, fourth.log()
    exchange(pods[0])


def lose_all_volumes(pods):
    for number, pod in enumerate(pods):
        pod.process.kill()
        pod.process.wait()
        shutil.rmtree(WORK / f"data-{number}")
    blank, waiting = [start_pod(it) for it in range(3)], "waiting for a node of the cluster"
    until("they found no second cluster", lambda: all(waiting in it.log() for it in blank))


if __name__ == "__main__":
    prepare()
    founders = [start_pod(it) for it in range(3)]
    await_probes(*founders)
    exchange(founders[0])
    replace(founders)
    # chart.py runs the script that creates this ConfigMap.
    cluster = json.loads(founders[0].run("helix-server cluster --json"))
    CONFIG_MAPS["helix-cluster-id"] = {"id": cluster["cluster_id"]}
    add_and_drain(founders)
    lose_all_volumes(founders)
