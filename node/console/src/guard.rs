//! Admits only browser calls from this node's own page and, without access control, only reads.

use axum::http::{HeaderMap, header};
use ottla_http_api::hosts::AllowedHosts;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;

/// Method name prefixes of read-only calls.
const READ_ONLY_PREFIXES: [&str; 10] =
    ["Check", "Consume", "Describe", "Fetch", "Find", "Get", "List", "Read", "Search", "Watch"];

pub(super) struct Guard {
    pub(super) is_read_only: bool,
    pub(super) requires_certificate: bool,
    pub(super) hosts: AllowedHosts,
}

impl Guard {
    /// Checks who sends a request.
    pub(super) fn check_caller(
        &self,
        headers: &HeaderMap,
        has_certificate: bool,
    ) -> Result<(), ApiError> {
        if self.requires_certificate && !has_certificate {
            let message = "the console requires HTTPS and a client certificate (`tls_client_auth`)";
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        }
        self.check_origin(headers)
    }

    /// Checks which RPC a request calls.
    pub(super) fn check_call(&self, path: &str) -> Result<(), ApiError> {
        let public = path.strip_prefix("/ottla.v1.").and_then(|call| call.split_once('/'));
        let Some((_, method)) = public else {
            let message = "the console serves only the ottla.v1 API";
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        };
        if self.is_read_only && !READ_ONLY_PREFIXES.iter().any(|verb| method.starts_with(verb)) {
            let message = "the console is read-only: access control is off, and \
                           `console_writes` is not set";
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        }
        Ok(())
    }

    /// Rejects other origins. Their CORS preflight already fails, which leaves DNS rebinding.
    fn check_origin(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        // Many proxies replace the `Host` header with the node's address.
        let is_own = |from| text(header::HOST) == Some(from) || self.hosts.is_proxy(from);
        if let Some(origin) = text(header::ORIGIN)
            && !origin.split_once("://").is_some_and(|(_, from)| is_own(from))
        {
            let message = format!("the origin {origin} is not in `console_hosts`");
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        }
        self.hosts.check(headers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;
    use ottla_proto::FILE_DESCRIPTOR_SET;
    use prost::Message as _;

    fn guard(is_read_only: bool, name: Option<&str>) -> Guard {
        Guard {
            is_read_only,
            requires_certificate: false,
            hosts: AllowedHosts {
                name: name.map(str::to_owned),
                proxies: vec!["tools.example.org".to_owned()],
            },
        }
    }

    fn headers(pairs: &[(HeaderName, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), value.parse().expect("text"))).collect()
    }

    /// A new call must either be listed here as a write, or have a read-only prefix.
    #[test]
    fn read_only_mode_rejects_writes() {
        let all = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("ours");
        let public = all.file.iter().filter(|file| file.package() == "ottla.v1");
        let methods = public.flat_map(|file| &file.service).flat_map(|service| &service.method);
        let (read_only, all) = (guard(true, Some("one")), guard(false, Some("one")));
        let between_nodes = "/ottla.internal.v1.ReplicationService/FetchLog";
        assert!(all.check_call(between_nodes).is_err(), "it is for nodes only");
        let mut rejected = Vec::new();
        for method in methods {
            let path = format!("/ottla.v1.Service/{}", method.name());
            all.check_call(&path).expect("everything is let in");
            if read_only.check_call(&path).is_err() {
                rejected.push(method.name().to_owned());
            }
        }
        rejected.sort();
        let writes = "AbortTransaction AcceptLoss AddVoter AlterAcls AlterAutopilot AlterConfig AlterMirror AlterPush AlterShareGroup \
            AlterTopicConfig AlterUser Append AppendMany \
            BeginRestore BindShareGroup CallRegistry CancelJobs CancelReassignments CommitOffsets \
            CreateMirror CreatePartitions CreateTopic DeleteGroup DeleteMirror \
            DeleteRecords DeleteShareGroup DeleteTopic \
            DeleteUser DrainNode ElectLeader EndTransaction ExportAccess FinishRestore FlushBucket \
            Heartbeat ImportAccess ImportBatches InitProducerId \
            InitTransactions PauseCommits Produce ProduceStream PromoteMirror PurgeTopic \
            ReassignPartitions \
            RedriveDeadLetters RemoveNode ReplaceDisk RestoreBucketTopic RestoreCluster \
            RestoreOffsets RestoreShareGroup RestoreTopic RollBackMirror SetQuota StartMoves UpgradeFeatures \
            ValidatePush VerifyBucket VerifyMirror Work";
        assert_eq!(rejected.join(" "), writes);
    }

    #[test]
    fn rejects_other_origins() {
        let open = guard(false, Some("ottla-1.example.org"));
        let secured = guard(false, None);
        let is_allowed = |guard: &Guard, host, origin: Option<&'static str>| {
            let origin = origin.map(|origin| (header::ORIGIN, origin));
            let all: Vec<_> = [(header::HOST, host)].into_iter().chain(origin).collect();
            guard.check_caller(&headers(&all), false).is_ok()
        };
        for guard in [&open, &secured] {
            assert!(is_allowed(guard, "localhost:7501", Some("http://localhost:7501")));
            assert!(is_allowed(guard, "[::1]:7501", None));
            assert!(is_allowed(guard, "Ottla-1.example.org", Some("https://Ottla-1.example.org")));
            assert!(!is_allowed(guard, "localhost:7501", Some("http://localhost:8000")));
            assert!(!is_allowed(guard, "localhost:7501", Some("null")));
            let proxy = Some("https://tools.example.org");
            assert!(is_allowed(guard, "tools.example.org", proxy));
            assert!(is_allowed(guard, "10.0.0.1:7501", proxy));
            assert!(!is_allowed(guard, "10.0.0.1:7501", Some("https://tools.example.org:8443")));
        }
        let rebound = ("evil.example.com:7501", Some("http://evil.example.com:7501"));
        assert!(!is_allowed(&open, rebound.0, rebound.1));
        assert!(is_allowed(&secured, rebound.0, rebound.1), "it has no login of ours");
    }
}
