"""Runs what the Containerfile describes without a container engine: with its user, a root directory and a network.

The programs are those of this machine. Needs root, and namespaces in which it may change networks and mounts.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
WORK = Path.cwd()
SERVER = WORK / "bin/helix-server"
HOST = "10.99.0.1"
DEADLINE_S = 300
IMAGE = dict(re.findall(r"(?m)^([A-Z]+) (.*)", (ROOT / "Containerfile").read_text()))
USER = int(IMAGE["USER"])
ADDRESSES = {}


class Failed(Exception):
    pass


def run(command, text=""):
    words = shlex.split(command) if isinstance(command, str) else command
    done = subprocess.run(words, input=text, text=True, capture_output=True, timeout=DEADLINE_S, check=False)
    if done.returncode:
        raise Failed(f"{command}: {done.stdout}{done.stderr}")
    return done.stdout


def succeeds(command):
    try:
        run(command)
    except Failed:
        return False
    return True


def start(name, words):
    with (WORK / f"{name}.log").open("w") as log:
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


def until(what, condition):
    end, error = time.monotonic() + DEADLINE_S, None
    while time.monotonic() < end:
        try:
            if found := condition():
                print(time.strftime("%X"), what, flush=True)
                return found
        except Failed as failure:
            error = failure
        time.sleep(0.3)
    raise AssertionError(f"not within {DEADLINE_S} s: {what}. {error or ''}")


def prepare():
    run("mount -t tmpfs tmpfs /run")
    run("ip -batch -", f"link set lo up\nlink add hub up type bridge\naddress add {HOST}/24 dev hub\n")
    (WORK / "hosts").write_text("127.0.0.1 localhost\n")
    run(["mount", "--bind", WORK / "hosts", "/etc/hosts"])
    SERVER.parent.mkdir()
    shutil.copy(os.environ["HELIX_SERVER_BIN"], SERVER)


def give_name(address, name):
    with (WORK / "hosts").open("a") as hosts:
        hosts.write(f"{address} {name}\n")


def address_of(name):
    if name not in ADDRESSES:
        number = 10 + len(ADDRESSES)
        ADDRESSES[name] = address = f"10.99.0.{number}"
        run(f"ip netns add {name}")
        run(f"ip link add to{number} up master hub type veth peer name eth0 netns {name}")
        run(
            f"ip -n {name} -batch -", f"link set lo up\nlink set eth0 up\naddress add {address}/24 dev eth0\n"
        )
        give_name(address, name)
    return ADDRESSES[name]


def forward(host, port, to):
    process = start(f"port-{port}", ["socat", f"TCP4-LISTEN:{port},bind={host},fork,reuseaddr", f"TCP4:{to}"])
    until(f"{host}:{port} leads to {to}", lambda: run(f"ss -Hltn src {host}:{port}"))
    return process


class Container:
    def __init__(self, name, variables=None, volumes=None, read_only=False):
        self.name, self.address, self.root = name, address_of(name), WORK / "roots" / name
        self.variables = dict(it.split("=") for it in IMAGE["ENV"].split()) | (variables or {})
        self.process = None
        shutil.rmtree(self.root, ignore_errors=True)
        for folder in ("dev", "etc/ssl", "proc", "tmp", "usr"):
            (self.root / folder).mkdir(parents=True)
        for link in ("bin", "lib", "lib64"):
            (self.root / link).symlink_to(f"usr/{link}")
        (self.root / "tmp").chmod(0o1777)
        (self.root / "etc/hosts").touch()
        self.mounts = [(self.root, "/", "ro" if read_only else "rw")]
        self.mounts += [(it, it, "ro") for it in ("/dev", "/etc/hosts", "/etc/ssl", "/proc", "/usr")]
        self.mounts.append((SERVER.parent, "/usr/local/bin", "ro"))
        for path, volume in (volumes or {}).items():
            (self.root / path[1:]).mkdir()
            (WORK / volume).mkdir(exist_ok=True)
            os.chown(WORK / volume, USER, USER)
            self.mounts.append((WORK / volume, path, "rw"))

    def expand(self, text):
        return re.sub(r"\$\((\w+)\)", lambda it: self.variables.get(it[1], it[0]), text)

    def within(self, words):
        mounts = [
            f"mount -o bind,{mode} '{source}' '{self.root}{path}'" for source, path, mode in self.mounts
        ]
        script = ";".join([*mounts, f"exec chroot --userspec={USER}:{USER} '{self.root}' env -i \"$@\""])
        variables = [f"{name}={value}" for name, value in self.variables.items()]
        # `ip netns exec` also has mounts of its own.
        shell = ["ip", "netns", "exec", self.name, "sh", "-ec", script, "sh"]
        return [*shell, "PATH=/usr/local/bin:/usr/bin", *variables, *words]

    def run(self, command, text=""):
        return run(self.within(["sh", "-c", command]), text)

    def start(self, arguments=None, entrypoint=None):
        words = (entrypoint or json.loads(IMAGE["ENTRYPOINT"])) + (arguments or [])
        self.process = start(self.name, self.within(words))

    def log(self):
        return (WORK / f"{self.name}.log").read_text()

    def await_health(self):
        until(f"{self.name} is healthy", lambda: self.run(IMAGE["HEALTHCHECK"].split("CMD ")[1]))

    def stop(self):
        self.process.terminate()
        return self.process.wait(DEADLINE_S)
