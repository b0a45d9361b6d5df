"""How the Helm chart renders options, external access and the PodMonitor, and what it rejects."""

import shutil
import tempfile
import tomllib
from pathlib import Path

import pytest
import yaml  # type: ignore[import-untyped]

from system.harness.process import run

from .engine import Failed
from .manifests import (
    CHART,
    OPEN,
    SECURE,
    check_schemas,
    documents,
    template,
    variables,
)

pytestmark = pytest.mark.deploy

# Values, and a part of the error message.
REJECTED = {
    "replicas: 2": "must not be fewer than voters",
    "clusterId: no spaces": "clusterId",
    "options: {node_id: 7}": "node_id",
    OPEN + "image: {tag: 0.3.0}": "needs Ottla 0.4",
    "extraEnv: [{name: OTTLA_CLUSTER_ID, value: a}]": "already set OTTLA_CLUSTER_ID",
    "foundCluster: 'false'": "foundCluster",
    "skipChecks: always": "skipChecks",
    "apply: {files: {shop: {toml: a}}}": "escape the dots",
    "apply: {files: {../shop.toml: a}}": "must be a relative path",
    "image: {tag: 0.5.0}": "security.enabled=false",
    "security: {enabled: false, certificates: a}": "conflicts with security.certificates",
    "external: {type: NodePort}": "cannot name the addresses",
    OPEN + "image: {tag: 0.4.0}\napply: {configMap: a}": "needs Ottla 0.5",
    "replica: 3": "replica",
    "options: {advertise: 'a:7401'}": "options.advertise would give every pod the same",
    "options: {kafka_advertise: 'a:9092'}": "options.kafka_advertise would give every pod",
    "options: {listeners_b2_advertise: 'a:1'}": "options.listeners_b2_advertise would give",
    "options: {hot_tail_bytes: 9223372036854775807}": "put the value in quotes",
    "options: {hot_tail_bytes: 1.5}": "hot_tail_bytes",
    OPEN + "options: {listeners_external_listen: 'a:1'}\nexternal: {type: NodePort}": "conflicts",
    "external: {type: Ingress}": "type",
    "external: {type: NodePort, protocols: []}": "protocols",
    "external: {type: LoadBalancer}": "needs external.host",
    "external: {type: LoadBalancer, host: a}": "several pods would advertise a",
    "external: {type: LoadBalancer, hosts: [a, b, A]}": "several pods would advertise A",
    "external: {type: LoadBalancer, hosts: [a, b]}": "each of the 3 replicas",
    "external: {type: LoadBalancer, host: 'a{id}', hosts: [a, b, c]}": "only one of",
    "external: {type: LoadBalancer, host: 'a{id}:9092'}": "without a port",
    "external: {type: LoadBalancer, host: 'a{id}', grpcPort: 9092}": "must differ",
    "external: {type: NodePort, host: 0.0.0.0}": "must be a DNS name",
    "external: {type: NodePort, grpcNodePortBase: 30001}": "must end in 0",
    "{replicas: 10, external: {type: NodePort}}": "at most 9",
    "external: {type: NodePort, host: a, kafkaNodePortBase: 30012}": "node ports overlap",
    "external: {type: NodePort, host: a, kafkaNodePortBase: 65533}": "exceeds 65535",
    "external: {type: NodePort, loadBalancerSourceRanges: [10.0.0.0/8]}": "need external.type",
    OPEN + "external: {type: NodePort, annotations: {a: '{host}'}}": "{host} in the annotation a",
    OPEN + "external: {type: NodePort, tls: require}": "needs external.certificates",
    "external: {type: NodePort, tls: 'off', certificates: a}": "need TLS",
    OPEN + "external: {type: NodePort, certificates: a, clientAuth: required}": "need a CA",
    OPEN + "external: {type: NodePort, authentication: [scram]}": "needs access control",
    SECURE + "external: {type: NodePort, authentication: [oauth]}": "options.oauth_jwks",
    OPEN + "monitoring: {basicAuth: a}": "need TLS",
    SECURE + "monitoring: {basicAuth: a, clientCertificate: b}": "only one of",
}

# Values, and the (gRPC, Kafka) addresses that the last pod advertises. Its Kubernetes node has
# the address 192.0.2.1.
ADVERTISED = {
    OPEN + "replicas: 9\nexternal: {type: NodePort}": ("192.0.2.1:30019", "192.0.2.1:30059"),
    OPEN + "listenHost: '[::]'\nexternal: {type: NodePort, protocols: [kafka]}": (
        None,
        "[192.0.2.1]:30053",
    ),
    "{replicas: 12, external: {type: NodePort, host: k8s, grpcNodePortBase: 31995}}": (
        "k8s:32007",
        "k8s:30062",
    ),
    "external: {type: LoadBalancer, hosts: [a, b, '[2001:db8::3]', d], protocols: [grpc]}": (
        "[2001:db8::3]:7401",
        None,
    ),
    "external: {type: LoadBalancer, host: 'n{id}.example.com', kafkaPort: 443}": (
        "n3.example.com:7401",
        "n3.example.com:443",
    ),
}

OPTIONS = """
options:
  hot_tail_bytes: 134217728
  offsets_retention_ms: 1209600000
  catch_up_bytes_per_second: "9223372036854775807"
  journal_bytes: 0
  console: true
  metrics_users: [alice, 12345678]
preStopSeconds: 1000000
resources: {limits: {memory: 2147483648}}
monitoring: {podMonitor: true, basicAuth: login}
"""

ANNOTATED = """
external:
  type: LoadBalancer
  host: n{id}.example.com
  annotations: {name: "{host}", pool: "pool-{id}", ttl: 86400000}
  perPodAnnotations: [{}, {pool: reserved}]
  loadBalancerClass: example.com/balancer
  loadBalancerSourceRanges: [192.0.2.0/24]
  certificates: public
  clientCA: clients
"""


def render(values):
    return documents(template(values).stdout)


@pytest.mark.parametrize("values", ADVERTISED)
def test_advertised(values: str) -> None:
    objects, expected = render(values), ADVERTISED[values]
    stateful_set = objects["StatefulSet", "ottla"]
    last = stateful_set["spec"]["replicas"]
    annotations = stateful_set["spec"]["template"]["metadata"]["annotations"]
    if file := annotations.get(f"ottla/external-{last}"):
        listener = tomllib.loads(file)["listeners"]["external"]
    else:
        listener = {}
        for name, value in variables(objects).items():
            if option := name.partition("OTTLA_LISTENERS_EXTERNAL_")[2].lower():
                value = value.replace("$(HOST_IP)", "192.0.2.1")
                listener[option] = value.replace("$(OTTLA_NODE_ID)", str(last))
    assert (listener.get("advertise"), listener.get("kafka_advertise")) == expected
    service = objects["Service", f"ottla-{last}-external"]
    ports = [port.get("nodePort", port["port"]) for port in service["spec"]["ports"]]
    assert ports == [int(address.rpartition(":")[2]) for address in expected if address]


def test_options() -> None:
    text = template(SECURE + OPTIONS).stdout
    if "e+" in text:
        raise Failed(f"a number is rendered as a float:\n{text}")
    data = variables(documents(text))
    for name, value in yaml.safe_load(OPTIONS)["options"].items():
        expected = "alice,12345678,prometheus" if name == "metrics_users" else str(value).lower()
        assert data[f"OTTLA_{name.upper()}"] == expected
    # A single pod shares its address with no other.
    render("{replicas: 1, voters: 1, kafka: true, options: {kafka_advertise: 'a:9092'}}")


def test_journal_volume():
    assert "journal" not in template("replicas: 3").stdout
    objects = render("storage: {journal: {size: 1Gi, className: fast}}")
    spec = objects["StatefulSet", "ottla"]["spec"]
    data, journal = spec["volumeClaimTemplates"]
    assert "storageClassName" not in data["spec"] and journal["spec"]["storageClassName"] == "fast"
    assert journal["spec"]["resources"] == {"requests": {"storage": "1Gi"}}
    mount = {"name": "journal", "mountPath": variables(objects)["OTTLA_JOURNAL_DIR"]}
    assert mount in spec["template"]["spec"]["containers"][0]["volumeMounts"]


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ("", "/etc/ottla/bucket-secret"),
        ("image: {tag: 0.4.0}", None),
        ("extraEnv: [{name: AWS_SESSION_TOKEN, value: a}]", None),
        ("options: {remote_storage_credentials: instance}", "instance"),
    ],
)
def test_bucket_credentials(values: str, expected: str | None) -> None:
    objects = render(SECURE + "bucket: {credentialsSecret: a}\n" + values)
    assert variables(objects).get("OTTLA_REMOTE_STORAGE_CREDENTIALS") == expected


def test_ids_can_be_left_to_the_platform():
    text = template("omitIds: true").stdout
    assert "runAsNonRoot: true" in text and "65532" not in text


def test_annotations() -> None:
    objects = render(ANNOTATED)
    # Validation is slow: only one of each kind of object that external access changes.
    for one in (objects, render(OPEN + "external: {type: NodePort}")):
        changed = [("Service", "ottla-1-external"), ("StatefulSet", "ottla")]
        check_schemas({key: one[key] for key in changed})
    for node, pool in {1: "pool-1", 2: "reserved", 3: "pool-3"}.items():
        found = objects["Service", f"ottla-{node}-external"]["metadata"]["annotations"]
        expected = {"name": f"n{node}.example.com", "pool": pool, "ttl": "86400000"}
        assert found == expected


def test_restarts() -> None:
    """Pods restart for a new address, but not for more replicas or another annotation."""

    def pod(replicas: int, external: str) -> object:
        values = f"{{replicas: {replicas}, external: {{type: LoadBalancer, {external}}}}}"
        return render(values)["StatefulSet", "ottla"]["spec"]["template"]

    before = pod(3, "host: 'a{id}'")
    assert pod(4, "host: 'a{id}', annotations: {a: b}") == before
    if pod(3, "host: 'b{id}'") == before:
        raise Failed("pods do not restart when their advertised host changes")


def test_reused_values() -> None:
    """`helm upgrade --reuse-values` renders with the values.yaml of the installed chart."""
    with tempfile.TemporaryDirectory() as directory:
        chart = shutil.copytree(CHART, Path(directory) / "ottla")
        released = run("git", "show", "ebea149:deploy/helm/ottla/values.yaml", cwd=CHART)
        defaults = yaml.safe_load(released.stdout)
        del defaults["external"]
        for key in ("clientCertificate", "basicAuth", "user", "serverCA", "serverName"):
            del defaults["monitoring"][key]
        (chart / "values.yaml").write_text(yaml.safe_dump(defaults))
        for values in (
            "{}",
            "{apply: {files: {a.toml: a}}, argoCD: {hooks: true}, foundCluster: true}",
            "{serviceAccount: {create: true}, podSecurityContext: {runAsUser: 7}}",
            "external: {type: LoadBalancer, host: 'a{id}'}",
            SECURE + "external: {type: NodePort}\nmonitoring: {podMonitor: true, basicAuth: a}",
        ):
            found = documents(template(values, chart).stdout)
            assert found == render(values)


@pytest.mark.parametrize("values", REJECTED)
def test_rejected(values: str) -> None:
    done = template(values, check=False)
    assert done.returncode != 0 and REJECTED[values] in done.stderr
