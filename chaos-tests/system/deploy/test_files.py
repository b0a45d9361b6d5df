"""What is deployed, without deploying it: everything is parsed, rendered and held against
the schemas of those who will read it.

Not its job: running any of it (test_compose.py, ../kubernetes).
"""

import functools
import json
import pathlib
import re
import shutil
import sys
import tempfile
import tomllib

import pytest
import yaml

from system.harness.process import run
from system.harness.tools import conda

from .engine import DEPLOY, Failed
from .manifests import (
    ARGO_CD,
    CHART,
    OPEN,
    SECURE,
    check_schemas,
    documents,
    helm,
    template,
)
from .prometheus import installed

pytestmark = pytest.mark.deploy

PLAIN = DEPLOY / "kubernetes/open/ottla.yaml"
HEADER = (
    "# Rendered from deploy/helm/ottla by `chaos-tests/system/run -k plain_manifests --write`.\n"
)

# Values that turn on everything that is off by default.
EVERYTHING = """
image: {tag: v9, pullSecrets: [registry]}
foundCluster: true
replicas: 5
voters: 5
options: {shutdown_timeout_ms: 9000, log_level: "info,ottla_node=debug"}
kafka: true
security: {certificates: ottla-certs, passwordSecret: ottla-superuser, tls: allow}
rackFromLabel: topology.kubernetes.io/zone
storage: {className: local}
antiAffinity: preferred
nodeSelector: {disk: nvme}
tolerations: [{key: ottla, operator: Exists}]
podAnnotations: {team: logs}
priorityClassName: high
monitoring: {podMonitor: true, rules: true, dashboard: true, labels: {release: prometheus}}
"""

# What `systemd-analyze security` finds open at most, of 100. It is 18 with systemd 252, of
# which the network is most; later releases look at more.
EXPOSURE = 30


@pytest.mark.parametrize("name", ["ottla.rules.yml", "ottla.json"])
def test_chart_needs_no_links_and_fails_without_its_files(name, tmp_path):
    # Flux omits symbolic links from a Git source.
    assert not [path for path in CHART.rglob("*") if path.is_symlink()]
    chart = shutil.copytree(CHART, tmp_path / "chart")
    (chart / "files" / name).unlink()
    assert f"{name} is missing" in template(EVERYTHING, chart, check=False).stderr


def test_chart():
    helm("lint", "--strict", CHART)
    default = documents(template().stdout)
    full = documents(template(EVERYTHING).stdout)
    for objects in (default, full):
        check_schemas(objects)
    if set(full) - set(default) != {
        ("PodMonitor", "ottla"),
        ("PrometheusRule", "ottla"),
        ("ConfigMap", "ottla-dashboard"),
    }:
        raise Failed(f"with everything on: {sorted(full)}")
    rules = yaml.safe_load((DEPLOY / "alerts/ottla.rules.yml").read_text())
    if full["PrometheusRule", "ottla"]["spec"] != rules:
        raise Failed("the chart's alerts are not those of deploy/alerts")
    dashboard = json.loads(full["ConfigMap", "ottla-dashboard"]["data"]["ottla.json"])
    if dashboard != json.loads((DEPLOY / "grafana/dashboards/ottla.json").read_text()):
        raise Failed("the chart's dashboard is not that of deploy/grafana")
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    cargo = tomllib.loads((DEPLOY.parent / "Cargo.toml").read_text())
    if chart["appVersion"] != cargo["workspace"]["package"]["version"]:
        raise Failed(f"the chart is for {chart['appVersion']}, which the workspace is not")


def plain(values):
    """The chart's objects with their options in a ConfigMap, as overlays expect, and its data."""
    objects, options = documents(template(values).stdout), {}
    pod = objects["StatefulSet", "ottla"]["spec"]["template"]
    # An overlay would not update the revision.
    del pod["metadata"]["annotations"]["ottla/revision"]
    for container in pod["spec"]["initContainers"] + pod["spec"]["containers"]:
        env = container["env"]
        options |= {it["name"]: it["value"] for it in env if "$(" not in it.get("value", "$(")}
        container["env"] = [it for it in env if it["name"] not in (*options, "OTTLA_REVISION")]
        container.setdefault("envFrom", []).insert(0, {"configMapRef": {"name": "ottla"}})
    return objects, options


def test_plain_manifests(pytestconfig):
    objects, options = plain(OPEN)
    synced = documents(template(OPEN, flags=ARGO_CD).stdout)
    hook = [it for key, it in synced.items() if key not in objects]
    dump = functools.partial(
        yaml.safe_dump_all, sort_keys=False, default_flow_style=None, width=200
    )
    files = {
        PLAIN: dump(objects.values()),
        DEPLOY / "kubernetes/argocd/keep-claims.yaml": dump(hook),
        PLAIN.with_suffix(".env"): "".join(f"{name}={it}\n" for name, it in options.items()),
    }
    for file, text in files.items():
        if pytestconfig.getoption("write"):
            file.write_text(HEADER + text)
        assert file.read_text() == HEADER + text, "run with --write"
    built = {}
    for overlay in ("open", "open-found", "argocd"):
        folder = DEPLOY / "kubernetes" / overlay
        built[overlay] = documents(run(conda("kubectl"), "kustomize", folder).stdout)
        check_schemas(built[overlay])
        strays = [name for name, one in built[overlay].items() if namespace(one) != "ottla"]
        if strays:
            raise Failed(f"outside of the namespace: {strays}")
    different = [name for name in built["open"] if built["open"][name] != built["open-found"][name]]
    if different != [("ConfigMap", "ottla-startup")]:
        raise Failed(f"a cluster is founded by a ConfigMap alone, not by {different}")
    join = [
        built[overlay]["ConfigMap", "ottla-startup"]["data"]["OTTLA_FORMAT_JOIN"]
        for overlay in ("open", "open-found")
    ]
    if join != ["true", "false"]:
        raise Failed(f"blank disks: open and open-found say {join}")


def test_secure():
    """The secured manifests are those that the chart renders when it is told to."""
    wanted, options = plain(SECURE)
    folder = DEPLOY / "kubernetes/secure-found"
    text = run(conda("kubectl"), "kustomize", folder).stdout
    text, hashed = re.subn(r"name: ottla-\w{10}\b", "name: ottla", text)
    found = documents(text)
    assert (hashed, found["ConfigMap", "ottla"]["data"]) == (3, options)
    check_schemas(found)
    found["ConfigMap", "ottla-startup"]["data"]["OTTLA_FORMAT_JOIN"] = "true"
    for name, one in wanted.items():
        for same in (one, found[name]):
            same["metadata"].pop("namespace", None)
            if "StatefulSet" in name:
                # Patches come first.
                pod = same["spec"]["template"]
                for container in pod["spec"]["initContainers"] + pod["spec"]["containers"]:
                    container["volumeMounts"].sort(key=lambda mount: mount["name"])
        if one != found[name]:
            raise Failed(f"{name} of deploy/kubernetes/secure is not the chart's: {found[name]}")


def namespace(one):
    kind, metadata = one["kind"], one["metadata"]
    return metadata["name"] if kind == "Namespace" else metadata.get("namespace")


def test_provisioning():
    """Grafana's files, whose reader is not here: what they name must be there."""
    provisioning = DEPLOY / "grafana/provisioning"
    compose = yaml.safe_load((DEPLOY / "compose/compose.yaml").read_text())
    mounts = [mount.split(":")[:2] for mount in compose["services"]["grafana"]["volumes"]]
    inside = {path: (DEPLOY / "compose" / source).resolve() for source, path in mounts}
    sources = yaml.safe_load((provisioning / "datasources/prometheus.yaml").read_text())
    dashboards = yaml.safe_load((provisioning / "dashboards/ottla.yaml").read_text())
    host = sources["datasources"][0]["url"].split("//")[1].split(":")[0]
    if host not in compose["services"]:
        raise Failed(f"Grafana asks {host}, which is no service of the compose file")
    folder = inside[dashboards["providers"][0]["options"]["path"]]
    home = compose["services"]["grafana"]["environment"][
        "GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH"
    ]
    if not (folder / home.rsplit("/", 1)[-1]).is_file():
        raise Failed(f"there is no {home}")
    if inside["/etc/grafana/provisioning"] != provisioning:
        raise Failed(f"Grafana is provisioned with {inside['/etc/grafana/provisioning']}")
    for file in folder.glob("*.json"):
        json.loads(file.read_text())


@pytest.mark.quick
def test_prometheus():
    rules = DEPLOY / "alerts/ottla.rules.yml"
    run(installed("promtool"), "check", "rules", rules)
    run(installed("promtool"), "test", "rules", DEPLOY / "alerts/ottla.test.yml")
    # Its rules are mounted elsewhere: the syntax is that of the file, the path is not.
    configs = [DEPLOY / "compose" / name for name in ("prometheus.yml", "prometheus-secure.yml")]
    run(installed("promtool"), "check", "config", "--syntax-only", *configs)
    plain, secure = (yaml.safe_load(config.read_text()) for config in configs)
    del secure["scrape_configs"][0]["scheme"], secure["scrape_configs"][0]["tls_config"]
    if secure != plain:
        raise Failed("prometheus-secure.yml differs from prometheus.yml in more than TLS")
    pages = (DEPLOY.parent / "docs/runbooks.md").read_text().splitlines()
    for group in yaml.safe_load(rules.read_text())["groups"]:
        for alert in (rule["alert"] for rule in group["rules"]):
            if f"## {alert}" not in pages:
                raise Failed(f"docs/runbooks.md has no page for {alert}")


def test_unit():
    """As systemd reads it, with a program in it that is there, and how much it may do."""
    if shutil.which("systemd-analyze") is None:
        raise Failed("there is no systemd-analyze: install systemd")
    unit = DEPLOY / "systemd/ottla.service"
    with tempfile.TemporaryDirectory() as directory:
        copy = pathlib.Path(directory) / unit.name
        copy.write_text(unit.read_text().replace("/usr/local/bin/ottla", sys.executable))
        # What else this machine's units get wrong is not ours.
        drop_in = copy.with_name(f"{unit.name}.d")
        drop_in.mkdir()
        shutil.copy(unit.with_name("secure.conf"), drop_in)
        run("systemd-analyze", "verify", "--man=no", "--recursive-errors=no", copy)
        run("systemd-analyze", "security", "--offline=yes", f"--threshold={EXPOSURE}", copy)
