"""Renders, parses and validates Kubernetes manifests."""

import re

import kubernetes_validate
import yaml

from system.harness.process import run
from system.harness.tools import conda

from .engine import DEPLOY, PATIENT, Failed

CHART = DEPLOY / "helm/ottla"

# The oldest release that the chart is for, and the newest that there are schemas of.
RELEASES = ["1.28", "1.37"]

# As deploy/kubernetes/secure has it.
SECURE = """
security: {certificates: ottla-certs, passwordSecret: ottla-superuser}
"""

ORDINAL = "metadata.labels['apps.kubernetes.io/pod-index']"


def expand(text: str, known: dict[str, str]) -> str:
    """Replaces $(NAME) as the kubelet does: an unknown name stays."""
    return re.sub(r"\$\(([A-Z_]+)\)", lambda match: known.get(match[1], match[0]), text)


def variables(objects, container, ordinal, host_ip=None):
    """As a kubelet makes them: $(NAME) is what was said of NAME before."""
    namespace = objects["StatefulSet", "ottla"]["metadata"]["namespace"]
    fields = {"metadata.namespace": namespace, ORDINAL: str(ordinal), "status.hostIP": host_ip}
    found = dict(PATIENT)
    for source in container["envFrom"]:
        found.update(objects["ConfigMap", source["configMapRef"]["name"]]["data"])
    for variable in container["env"]:
        if "valueFrom" in variable:
            value = fields[variable["valueFrom"]["fieldRef"]["fieldPath"]]
        else:
            value = expand(variable["value"], found)
        found[variable["name"]] = value
    return found


def helm(*arguments, values=None, **options):
    extra = [] if values is None else ["--values", "-"]
    return run(conda("helm"), *arguments, *extra, input=values, **options)


def template(values=None, chart=CHART, **options):
    return helm("template", "--namespace=ottla", "ottla", chart, values=values, **options)


def documents(text):
    """The objects of a stream by kind and name."""
    found = [document for document in yaml.safe_load_all(text) if document]
    return {(one["kind"], one["metadata"]["name"]): one for one in found}


def check_schemas(objects):
    """Kubernetes' own kinds, and no field that they do not have."""
    own = [one for one in objects.values() if "monitoring.coreos.com" not in one["apiVersion"]]
    for release in RELEASES:
        for one in own:
            try:
                kubernetes_validate.validate(one, release, strict=True)
            except kubernetes_validate.ValidationError as error:
                raise Failed(f"{one['kind']} for {release}: {error}") from error
