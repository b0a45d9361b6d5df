//! Which calls are let in from a browser: those of this node's own page, and without access control
//! only those that change nothing.

use crate::access::Control;
use crate::config::NodeConfig;
use axum::http::uri::Authority;
use axum::http::{HeaderMap, header};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::net::IpAddr;

/// Calls whose names begin so change nothing.
const READING: [&str; 9] =
    ["Check", "Consume", "Describe", "Fetch", "Find", "Get", "List", "Search", "Watch"];

pub(super) struct Guard {
    is_read_only: bool,
    /// Without logins: the name that this host has for others.
    name: Option<String>,
}

impl Guard {
    pub(super) fn new(config: &NodeConfig, control: &Control) -> Self {
        let is_read_only = !control.is_on() && !config.console_writes.unwrap_or(config.dev);
        let name = (!control.is_on()).then(|| config.advertised().host);
        Self { is_read_only, name }
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.is_read_only
    }

    pub(super) fn check(&self, headers: &HeaderMap, path: &str) -> Result<(), ApiError> {
        self.check_page(headers)?;
        let public = path.strip_prefix("/ottla.v1.").and_then(|call| call.split_once('/'));
        let Some((_, method)) = public else {
            let message = "the console makes only calls of ottla.v1";
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        };
        if self.is_read_only && !READING.iter().any(|verb| method.starts_with(verb)) {
            let message = "the console changes nothing here: access control is off, and \
                           `console_writes` is not set";
            return Err(ApiError::new(ErrorReason::AccessDenied, message));
        }
        Ok(())
    }

    /// A page of another origin may do nothing. Browsers ask before they send it calls of this
    /// type, and get no answer. What remains is a page whose name was made to mean this host:
    /// without logins nothing else would tell it from ours.
    fn check_page(&self, headers: &HeaderMap) -> Result<(), ApiError> {
        let refuse = |message: String| Err(ApiError::new(ErrorReason::AccessDenied, message));
        let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
        let host = text(header::HOST).unwrap_or_default();
        if let Some(origin) = text(header::ORIGIN)
            && origin.split_once("://").map(|(_, of)| of) != Some(host)
        {
            return refuse(format!("a page from {origin} may not call this node"));
        }
        let Some(name) = &self.name else { return Ok(()) };
        let host = host.parse::<Authority>();
        let host = host.as_ref().map_or("", Authority::host);
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        if is_address || host.eq_ignore_ascii_case("localhost") || host.eq_ignore_ascii_case(name) {
            return Ok(());
        }
        refuse(format!("without access control the console answers as `{name}`, not as `{host}`"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderName;
    use ottla_proto::FILE_DESCRIPTOR_SET;
    use prost::Message as _;

    fn guard(is_read_only: bool, name: Option<&str>) -> Guard {
        Guard { is_read_only, name: name.map(str::to_owned) }
    }

    fn headers(pairs: &[(HeaderName, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), value.parse().expect("text"))).collect()
    }

    /// Calls that are let in by a console that changes nothing. A new call that is not here either
    /// changes something, or needs a name that says that it does not.
    #[test]
    fn what_is_read_only() {
        let all = prost_types::FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("ours");
        let public = all.file.iter().filter(|file| file.package() == "ottla.v1");
        let methods = public.flat_map(|file| &file.service).flat_map(|service| &service.method);
        let from = headers(&[(header::HOST, "127.0.0.1:7501")]);
        let (read_only, all) = (guard(true, Some("one")), guard(false, Some("one")));
        let between_nodes = "/ottla.internal.v1.ReplicationService/FetchLog";
        assert!(all.check(&from, between_nodes).is_err(), "it is for nodes only");
        let mut refused = Vec::new();
        for method in methods {
            let path = format!("/ottla.v1.Service/{}", method.name());
            all.check(&from, &path).expect("everything is let in");
            if read_only.check(&from, &path).is_err() {
                refused.push(method.name().to_owned());
            }
        }
        refused.sort();
        let changing = "AbortTransaction AddVoter AlterAcls AlterConfig AlterShareGroup \
            AlterTopicConfig AlterUser CancelJobs CancelReassignments CommitOffsets \
            CreatePartitions CreateTopic DeleteGroup DeleteRecords DeleteShareGroup DeleteTopic \
            DeleteUser DrainNode ElectLeader EndTransaction Heartbeat InitProducerId \
            InitTransactions PauseCommits Produce ProduceStream ReassignPartitions RemoveNode \
            ReplaceDisk UpgradeFeatures Work";
        assert_eq!(refused.join(" "), changing);
    }

    #[test]
    fn only_our_own_page_may_call() {
        let open = guard(false, Some("ottla-1.example.org"));
        let secured = guard(false, None);
        let ask = |guard: &Guard, host, origin: Option<&'static str>| {
            let origin = origin.map(|origin| (header::ORIGIN, origin));
            let all: Vec<_> = [(header::HOST, host)].into_iter().chain(origin).collect();
            guard.check(&headers(&all), "/ottla.v1.TopicService/ListTopics").is_ok()
        };
        for guard in [&open, &secured] {
            assert!(ask(guard, "localhost:7501", Some("http://localhost:7501")));
            assert!(ask(guard, "[::1]:7501", None));
            assert!(ask(guard, "Ottla-1.example.org", Some("https://Ottla-1.example.org")));
            assert!(!ask(guard, "localhost:7501", Some("http://localhost:8000")));
            assert!(!ask(guard, "localhost:7501", Some("null")));
        }
        let made_to_mean_us = ("evil.example.com:7501", Some("http://evil.example.com:7501"));
        assert!(!ask(&open, made_to_mean_us.0, made_to_mean_us.1));
        assert!(ask(&secured, made_to_mean_us.0, made_to_mean_us.1), "it has no login of ours");
    }
}
