"""Runs the image as the manual, the Compose files and the examples for Testcontainers do."""

import json
import re

from containers import ROOT, Container, forward, prepare, run, until


def exchange(client, bootstrap, registry, topic):
    client(f"kcat -P -b {bootstrap} -t {topic}", "hello")
    assert client(f"kcat -C -b {bootstrap} -t {topic} -e -q") == "hello\n"
    if registry:
        assert client(f"curl -fsS http://{registry}/subjects") == "[]"


def stop(containers, ports):
    for container in containers:
        assert container.stop() == 0, container.log()
    for port in ports:
        port.terminate()
        port.wait()


def manual():
    commands = re.findall(r"docker run (.*) helix (--[^`\n]*)", (ROOT / "docs/start.md").read_text())
    assert commands
    for options, arguments in commands:
        node = Container("manual", volumes={path: it for it, path in re.findall(r"-v (\S+):(\S+)", options)})
        node.start(arguments.split())
        published = re.findall(r"-p (\S+):(\d+):(\d+)", options)
        ports = [forward(host, port, f"manual:{inner}") for host, port, inner in published]
        node.await_health()
        exchange(run, "127.0.0.1:9092", None, "greetings")
        stop([node], ports)


def compose(file, host_port, registry_port):
    project = json.loads(
        run(["docker-compose", "-f", ROOT / "docs/compose" / file, "config", "--format=json"])
    )
    nodes, ports = [], []
    for name, service in project["services"].items():
        volumes = {it["target"]: it["source"] for it in service["volumes"]}
        nodes.append(Container(name, service["environment"], volumes, service["read_only"]))
        nodes[-1].start(service["command"], service["entrypoint"])
        ports += [
            forward(it["host_ip"], it["published"], f"{name}:{it['target']}") for it in service["ports"]
        ]
    for node in nodes:
        node.await_health()
    other = Container("application")
    for number, node in enumerate(nodes):
        bootstrap = f"127.0.0.1:{host_port + number}"
        exchange(run, bootstrap, f"127.0.0.1:{registry_port + number}", f"host-{number}")
        assert f"broker {number + 1} at {bootstrap}" in run(f"kcat -L -b {bootstrap}")
        exchange(other.run, f"{node.name}:29092", f"{node.name}:8081", f"container-{number}")
        assert node.run("helix-server consume host-0") == "hello\n"
    stop(nodes, ports)


def testcontainers():
    java, python, go = re.findall(r'"(until .*)"', (ROOT / "docs/testing.md").read_text())
    assert java == python == go
    node = Container("tested")
    node.start(["-c", java], ["sh"])
    ports = [forward("127.0.0.1", 20000 + port, f"tested:{port}") for port in (9092, 8081)]
    node.run("echo localhost:29092 > /tmp/at")
    until("the node has printed its addresses", lambda: '"kafka":' in node.log())
    exchange(run, "localhost:29092", "localhost:28081", "greetings")
    stop([node], ports)
    assert node.run("ls /tmp") == "at\n"


def for_kafka():
    variables = {
        "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://kafka:9092",
        "KAFKA_LOG_DIRS": "/tmp/beside-the-volume",
        "http_proxy": "http://127.0.0.1:1",
    }
    node = Container("kafka", variables, {"/bitnami": "of-kafka"})
    node.start()
    node.await_health()
    exchange(run, "kafka:9092", None, "greetings")
    stop([node], [])
    node.run("chmod a-w /bitnami/kafka/data")
    assert "can't write to /bitnami/kafka/data" in node.run("! helix-server check 2>&1")


if __name__ == "__main__":
    prepare()
    manual()
    compose("one.yml", 9092, 8081)
    compose("three.yml", 9091, 8081)
    testcontainers()
    for_kafka()
