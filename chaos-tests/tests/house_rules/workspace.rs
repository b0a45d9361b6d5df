//! The workspace's crates, as `cargo metadata` reports them.

use crate::source::Modules;
use serde::Deserialize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{LazyLock, OnceLock};

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

#[derive(Default, Deserialize)]
pub(crate) struct Crate {
    pub(crate) name: String,
    pub(crate) manifest_path: PathBuf,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) targets: Vec<Target>,
    /// Relative to the workspace root.
    #[serde(skip)]
    pub(crate) folder: String,
}

#[derive(Deserialize)]
pub(crate) struct Dependency {
    /// The name of the package, even if the manifest renames it.
    pub(crate) name: String,
    /// `dev`, `build`, or `None` for a normal dependency.
    pub(crate) kind: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Target {
    kind: Vec<String>,
    src_path: PathBuf,
    #[serde(skip)]
    modules: OnceLock<Modules>,
}

impl Crate {
    /// Returns the modules of the library and of each binary.
    pub(crate) fn module_trees(&self) -> impl Iterator<Item = &Modules> {
        let is_production =
            |kind: &String| !matches!(&**kind, "test" | "example" | "bench" | "custom-build");
        let targets = self.targets.iter().filter(move |it| it.kind.iter().any(is_production));
        targets.map(|target| target.modules.get_or_init(|| Modules::load(&target.src_path)))
    }
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace root")
}

/// Reads a file. A relative path starts at the workspace root.
pub(crate) fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Returns the output of a Cargo command.
pub(crate) fn cargo(args: &[&str]) -> String {
    let mut command = Command::new(env!("CARGO"));
    let output =
        command.args(args).arg("--locked").current_dir(root()).output().expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).expect("UTF-8")
}

pub(crate) fn crates() -> &'static [Crate] {
    static CRATES: LazyLock<Vec<Crate>> = LazyLock::new(|| {
        let json = cargo(&["metadata", "--format-version=1", "--no-deps"]);
        let mut metadata: Metadata = serde_json::from_str(&json).expect("metadata");
        for krate in &mut metadata.packages {
            let folder = krate.manifest_path.parent().and_then(|it| it.strip_prefix(root()).ok());
            krate.folder = folder.expect("a folder in the workspace").display().to_string();
        }
        metadata.packages
    });
    &CRATES
}
