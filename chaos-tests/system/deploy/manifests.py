"""Renders, parses and validates Kubernetes manifests."""

import kubernetes_validate
import yaml

from system.harness.process import run
from system.harness.tools import conda

from .engine import DEPLOY, Failed

CHART = DEPLOY / "helm/ottla"

# The oldest release that the chart is for, and the newest that there are schemas of.
RELEASES = ["1.28", "1.37"]

# Argo CD passes every kind of its cluster to `helm template`.
ARGO_CD = ["--api-versions=apps/v1", "--api-versions=apps/v1/StatefulSet"]

# As deploy/kubernetes/secure has it.
SECURE = """
security: {certificates: ottla-certs, passwordSecret: ottla-superuser}
"""

OPEN = """
security: {enabled: false}
"""


def helm(*arguments, values=None, tool="helm", **options):
    extra = [] if values is None else ["--values", "-"]
    return run(conda(tool), *arguments, *extra, input=values, **options)


def template(values=None, chart=CHART, flags=(), **options):
    return helm("template", "--namespace=ottla", "ottla", chart, *flags, values=values, **options)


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


def variables(objects):
    """The literal variables of a node's container."""
    [node] = objects["StatefulSet", "ottla"]["spec"]["template"]["spec"]["containers"]
    return {it["name"]: it["value"] for it in node["env"] if "value" in it}
