"""Java libraries from Maven Central, and programs that use them."""

import functools
import zlib
from pathlib import Path

from .process import run
from .tools import BUILD_TIMEOUT, CACHE, cached

# For a fast start and a small footprint, at the cost of peak performance.
SMALL_JVM = ("-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC")

LOGGER = "org.slf4j:slf4j-simple:1.7.36"

COORDINATES = "<groupId>{}</groupId><artifactId>{}</artifactId><version>{}</version>"


def jars(*artifacts: str) -> Path:
    """Returns a directory with each `GROUP:ARTIFACT:VERSION` and its dependencies."""
    listed = (f"<dependency>{COORDINATES.format(*it.split(':'))}</dependency>" for it in artifacts)
    pom = f"""<project><modelVersion>4.0.0</modelVersion>{COORDINATES.format("ottla", "tests", 1)}
<dependencies>{"".join(listed)}</dependencies></project>"""

    def fetch(directory: Path) -> None:
        (directory / "pom.xml").write_text(pom)
        goal = ["dependency:copy-dependencies", "-DoutputDirectory=."]
        run("mvn", "-q", "-B", *goal, cwd=directory, timeout=BUILD_TIMEOUT)

    return cached(f"{artifacts[0].split(':')[1]}-{zlib.crc32(pom.encode()):08x}", fetch)


@functools.cache
def compiled(source: Path, libraries: Path, *flags: str) -> Path:
    """Compiles one file, and returns the directory of its classes."""
    classes = CACHE / "classes" / source.stem
    paths = ["-cp", f"{libraries}/*", "-d", classes]
    run("javac", "-J-XX:TieredStopAtLevel=1", *flags, *paths, source)
    return classes
