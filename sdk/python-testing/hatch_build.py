"""Puts the `ottla` binary into the wheel: the one that OTTLA names, or a new release build."""

import json
import os
import re
import subprocess
import sysconfig
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinaryHook(BuildHookInterface):  # type: ignore[type-arg]
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        binary = os.environ.get("OTTLA") or self._build()
        if not os.path.isabs(binary) or not os.access(binary, os.X_OK):
            raise ValueError(f"OTTLA must be the absolute path of a program, not {binary}")
        build_data["force_include"][binary] = "ottla_testing/ottla"
        build_data["pure_python"] = False
        # deploy/release names the platform, because only its binaries are portable.
        if platform := os.environ.get("WHEEL_PLATFORM"):
            build_data["force_include"][f"{binary}-bench"] = "ottla_testing/ottla-bench"
        build_data["tag"] = "py3-none-" + re.sub("[-.]", "_", platform or sysconfig.get_platform())

    def _build(self) -> str:
        command = [
            "cargo",
            "build",
            "--release",
            "--locked",
            "--bin=ottla",
            "--message-format=json-render-diagnostics",
        ]
        messages = map(json.loads, subprocess.check_output(command, cwd=self.root).splitlines())
        return next(str(it["executable"]) for it in messages if it.get("executable"))
