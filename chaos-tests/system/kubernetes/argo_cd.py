"""Applies the chart in the order of an Argo CD sync. Argo CD itself does not run."""

from pathlib import Path

import yaml

from system.deploy.manifests import ARGO_CD, documents
from system.harness.wait import wait_until

from .installation import CHART, Installation


def sync(site: Installation, *flags: str, chart: str | Path = CHART) -> str:
    """Returns the messages of failed hooks, as Argo CD would show them."""
    command = ["helm", "template", "-n=ottla", "ottla", chart, "-f=ottla.yaml", *ARGO_CD, *flags]
    objects = documents(site.run(*command).stdout)
    post_sync = objects.pop(("ConfigMap", "ottla-founded"), None)
    pre_sync = {key: objects.pop(key) for key in list(objects) if key[1] == "ottla-secrets"}
    failures = apply(site, pre_sync) or apply(site, objects)
    if post_sync and not failures:
        site.kubectl("rollout", "status", "statefulset/ottla", "--timeout=5m")
        site.kubectl("apply", "-f=-", input=yaml.safe_dump(post_sync))
    return failures


def apply(site: Installation, objects: dict[tuple[str, str], object]) -> str:
    """Runs one phase of a sync."""
    hooks = [name for kind, name in objects if kind == "Pod"]
    for name in hooks:
        site.kubectl("delete", "pod", name, "--ignore-not-found")
    ordered = sorted(objects, key=lambda key: {"Pod": 1, "StatefulSet": 2}.get(key[0], 0))
    if ordered:
        site.kubectl("apply", "-f=-", input=yaml.safe_dump_all(objects[key] for key in ordered))
    return "".join(wait_for_hook(site, name) for name in hooks)


def wait_for_hook(site: Installation, name: str) -> str:
    def status(path: str) -> str:
        return site.kubectl("get", "pod", name, f"-o=jsonpath={{.status.{path}}}")

    wait_until(f"the end of {name}", lambda: status("phase") in ("Succeeded", "Failed"), interval=1)
    return "" if status("phase") == "Succeeded" else f"{name}: {status('.message')}"
