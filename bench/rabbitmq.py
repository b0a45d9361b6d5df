"""Runs a cluster of three RabbitMQ nodes."""

import os
import shutil
import subprocess
from pathlib import Path

from harness.ports import is_listening, reserve_ports
from harness.process import stop
from harness.wait import wait_until

# Debian's own command changes the user; this one is what it runs.
SERVER = Path("/usr/lib/rabbitmq/bin/rabbitmq-server")
CONTROL = Path("/usr/lib/rabbitmq/bin/rabbitmqctl")


class RabbitMq:
    def missing(self):
        if not SERVER.exists():
            return "rabbitmq-server is not installed"
        return None if shutil.which("epmd") else "Erlang's epmd is not installed"

    def version(self):
        # rabbitmqctl would leave a daemon of Erlang's behind.
        ask = ["dpkg-query", "--show", "--showformat", "${Version}", "rabbitmq-server"]
        said = subprocess.run(ask, check=True, stdout=subprocess.PIPE, text=True)
        return f"RabbitMQ {said.stdout}"

    def run(self, folder, measure):
        ports = reserve_ports(7)
        log = open(folder / "log", "w", encoding="utf-8")
        mapper = subprocess.Popen(["epmd", "-port", str(ports[6]), "-address", "127.0.0.1"])
        servers = []
        try:
            places = [environment(index, ports, folder) for index in range(3)]
            for place in places:
                server = subprocess.Popen([SERVER], env=place, stdout=log, stderr=log)
                servers.append(server)
            wait_until("three RabbitMQ nodes", lambda: are_online(places[0], servers))
            # A node is online before it accepts clients.
            wait_until("AMQP listeners", lambda: all(map(is_listening, ports[:3])))
            addresses = [f"127.0.0.1:{port}" for port in ports[:3]]
            pids = [int(Path(place["RABBITMQ_PID_FILE"]).read_text()) for place in places]
            return measure(addresses, pids)
        finally:
            stop(*servers)
            stop(mapper)
            log.close()


def environment(index, ports, folder):
    home = folder / "home"
    home.mkdir(exist_ok=True)
    config = folder / "rabbitmq.conf"
    nodes = "\n".join(
        f"cluster_formation.classic_config.nodes.{n + 1} = bench{n}@localhost" for n in range(3)
    )
    config.write_text(f"cluster_formation.peer_discovery_backend = classic_config\n{nodes}\n")
    plugins = folder / "enabled_plugins"
    plugins.write_text("[].\n")
    place = {key: os.environ[key] for key in ("PATH", "LANG") if key in os.environ}
    return place | {
        # Where Erlang keeps what lets nodes talk to each other.
        "HOME": str(home),
        # By default, Erlang distribution listens on all interfaces.
        "ERL_AFLAGS": "-kernel inet_dist_use_interface {127,0,0,1}",
        "ERL_EPMD_PORT": str(ports[6]),
        "RABBITMQ_NODENAME": f"bench{index}@localhost",
        "RABBITMQ_NODE_IP_ADDRESS": "127.0.0.1",
        "RABBITMQ_NODE_PORT": str(ports[index]),
        "RABBITMQ_DIST_PORT": str(ports[3 + index]),
        "RABBITMQ_CONFIG_FILE": str(config),
        "RABBITMQ_ENABLED_PLUGINS_FILE": str(plugins),
        "RABBITMQ_MNESIA_BASE": str(folder / f"rabbit-{index}"),
        "RABBITMQ_LOG_BASE": str(folder / f"rabbit-log-{index}"),
        "RABBITMQ_PID_FILE": str(folder / f"rabbit-{index}.pid"),
    }


def are_online(place, servers):
    """Whether the first node knows that all of them run."""
    if any(server.poll() is not None for server in servers):
        raise SystemExit("a RabbitMQ node exited")
    ask = [CONTROL, "-q", "await_online_nodes", str(len(servers)), "--timeout", "10"]
    return subprocess.run(ask, env=place, capture_output=True, check=False).returncode == 0
