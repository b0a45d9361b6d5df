"""What the Helm chart renders for Argo CD and for kubectl."""

import json

import pytest

from .manifests import (
    ARGO_CD,
    OPEN,
    SECURE,
    check_schemas,
    documents,
    template,
    variables,
)

pytestmark = pytest.mark.deploy

FOUNDED, APPLY = ("ConfigMap", "ottla-founded"), ("Pod", "ottla-apply")
DECLARED = SECURE + "apply: {files: {a.toml: ''}, configMap: b, secret: c, allow: [d, e]}\n"


@pytest.mark.parametrize(
    ("value", "founds"),
    [("true", True), ("false", False), ("2999-01-31", True), ("'2020-01-31'", False)],
)
def test_founding(value: str, founds: bool) -> None:
    objects = documents(template(f"foundCluster: {value}", flags=ARGO_CD).stdout)
    joins = json.loads(objects["ConfigMap", "ottla-startup"]["data"]["OTTLA_FORMAT_JOIN"])
    assert (not joins, FOUNDED in objects) == (founds, founds)


@pytest.mark.parametrize("tool", ["helm", "helm@3"])
def test_only_argo_cd_gets_its_hooks(tool: str) -> None:
    """kubectl would create `ottla-founded` before the cluster exists."""

    def render(hooks: str, flags: list[str]) -> str:
        values = f"{SECURE}foundCluster: true\nargoCD: {{hooks: {hooks}}}"
        return str(template(values, flags=flags, tool=tool).stdout)

    plain, with_hooks = render("auto", []), render("auto", ARGO_CD)
    assert "helm.sh/hook" not in plain and FOUNDED in documents(with_hooks)
    assert (render("false", ARGO_CD), render("true", [])) == (plain, with_hooks)


def test_a_sync_does_not_wait_for_broken_pods() -> None:
    """With a second phase or wave, Argo CD would wait until the StatefulSet is healthy."""
    text = template(DECLARED, flags=ARGO_CD).stdout
    pods = {key: it for key, it in documents(text).items() if key[0] == "Pod"}
    check_schemas(pods)
    assert "hook-weight" not in text
    assert text.count("helm.sh/hook:") == text.count("argocd.argoproj.io/hook: Sync") == 2
    assert APPLY not in documents(template(DECLARED + "pausedNodes: [1]", flags=ARGO_CD).stdout)


def test_declarations_keep_their_text_and_restart_no_pod() -> None:
    files = {"a/b.toml": '\ufeff# é\r\n---\n\t{{ "\\d" }}', "c/b.toml": "", "my file": " 1\n\n"}
    objects = documents(template(json.dumps({"apply": {"files": files}})).stdout)
    [volume] = [it for it in objects[APPLY]["spec"]["volumes"] if it["name"] == "apply"]
    source = volume["projected"]["sources"][0]["configMap"]
    data = objects["ConfigMap", source["name"]]["data"]
    assert {it["path"]: data[it["key"]] for it in source["items"]} == files
    assert objects["StatefulSet", "ottla"] == documents(template().stdout)["StatefulSet", "ottla"]


@pytest.mark.parametrize("flags", [[], ARGO_CD])
def test_the_default_is_secured_and_renders_no_secret(flags: list[str]) -> None:
    text = template(flags=flags).stdout
    objects = documents(text)
    check_schemas(objects)
    options = variables(objects)
    assert (options["OTTLA_TLS"], options["OTTLA_ACCESS_CONTROL"]) == ("require", "on")
    assert "OTTLA_ALLOW_UNAUTHENTICATED" not in options
    assert "--require-tls" in objects["Pod", "ottla-secrets"]["spec"]["containers"][0]["args"]
    # Otherwise each sync would replace them.
    assert text == template(flags=flags).stdout and "kind: Secret" not in text


@pytest.mark.parametrize("values", [OPEN, "security: {accessControl: observe}"])
def test_only_explicit_values_open_the_ports(values: str) -> None:
    assert variables(documents(template(values).stdout))["OTTLA_ALLOW_UNAUTHENTICATED"] == "true"
