//! Identifies client-streaming calls by path.

use ottla_proto::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost_types::FileDescriptorSet;
use std::collections::BTreeSet;
use std::sync::LazyLock;

static PATHS: LazyLock<BTreeSet<String>> = LazyLock::new(paths);

/// Returns false for an unknown path, which is rejected immediately and holds no memory for long.
pub(super) fn is_client_streaming(path: &str) -> bool {
    PATHS.contains(path)
}

fn paths() -> BTreeSet<String> {
    let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("compiled in");
    let mut paths = BTreeSet::new();
    for file in &set.file {
        for service in &file.service {
            for method in service.method.iter().filter(|method| method.client_streaming()) {
                let (service, method) = (service.name(), method.name());
                paths.insert(format!("/{}.{service}/{method}", file.package()));
            }
        }
    }
    paths
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifies_client_streams_by_path() {
        for path in ["ProduceStream", "Consume"] {
            assert!(is_client_streaming(&format!("/ottla.v1.LogService/{path}")), "{path}");
        }
        for path in ["Produce", "Fetch"] {
            assert!(!is_client_streaming(&format!("/ottla.v1.LogService/{path}")), "{path}");
        }
        assert!(paths().iter().any(|path| path.starts_with("/ottla.internal.v1.")));
    }
}
