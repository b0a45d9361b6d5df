//! `ottla certs kubernetes`: creates the Secrets of a secured cluster, once.
//!
//! A chart cannot generate them itself: Argo CD renders it without access to the existing Secrets,
//! and would replace them at every sync.

use super::{CA_DAYS, NODE, holding, new_authority, with_loopback};
use crate::user::random_password;
use anyhow::{Context as _, bail, ensure};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_cli::output::Format;
use ottla_client::HostPort;
use ottla_tls::{Authority, Issued};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use ureq::http::{Method, Request, StatusCode};

const SERVICE_ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Create the Secrets of a secured cluster. The Helm chart runs this in a pod.
///
/// NAME-ca has the CA, NAME-tls the nodes' certificate, and NAME-admin a password. The certificates
/// are valid for ten years. Existing Secrets are kept, except that NAME-tls is reissued if it lacks
/// a host.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla certs kubernetes ottla --host '*.ottla-nodes.ottla.svc.cluster.local'")]
pub(crate) struct Args {
    /// Name of the StatefulSet, and prefix of the Secrets.
    name: String,

    /// Host names and IP addresses of the nodes.
    #[arg(long, value_name = "HOST[,…]", required = true, value_delimiter = ',')]
    host: Vec<String>,

    /// Also create NAME-metrics, with a client certificate for this user.
    #[arg(long, value_name = "USER")]
    metrics_user: Option<String>,

    /// Fail if the StatefulSet runs without certificates, because nodes that require TLS could not
    /// join it.
    #[arg(long)]
    require_tls: bool,

    /// Output format.
    #[arg(long, value_enum, default_value_t)]
    format: Format,
}

/// The values of a Secret, by key.
type Secret = BTreeMap<String, String>;

/// Secrets by the suffix of their names.
type Secrets = BTreeMap<&'static str, Secret>;

pub(super) fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let api = Api::of_pod().context("this command must run in a pod, with a service account")?;
    if args.require_tls {
        check_secured(api.get("apis/apps/v1", "statefulsets", &args.name)?.as_ref())?;
    }
    let name = |suffix: &str| format!("{}-{suffix}", args.name);
    let (mut existing, mut objects) = (Secrets::new(), BTreeMap::new());
    for suffix in ["admin", "ca", "metrics", "tls"] {
        if let Some(object) = api.get("api/v1", "secrets", &name(suffix))? {
            existing.insert(suffix, decode(&object).with_context(|| name(suffix))?);
            objects.insert(suffix, object);
        }
    }
    let mut written = Vec::new();
    // In this order, the CA is stored before anything that it has signed.
    for (suffix, secret) in plan(args, &existing)? {
        // An existing object has its version, so a concurrent change fails instead of being lost.
        let (method, path, mut object) = match objects.remove(suffix) {
            Some(object) => (Method::PUT, format!("secrets/{}", name(suffix)), object),
            None => {
                (Method::POST, "secrets".to_owned(), json!({"metadata": {"name": name(suffix)}}))
            }
        };
        object["stringData"] = json!(secret);
        api.send(method, "api/v1", &path, object.to_string())?.context("the Secret was deleted")?;
        written.push(name(suffix));
    }
    let text = || match written.is_empty() {
        true => "the Secrets exist; nothing was changed".to_owned(),
        false => format!("wrote the Secrets {}", written.join(", ")),
    };
    args.format.print(text, || json!({ "written": written }))?;
    Ok(ExitCode::SUCCESS)
}

fn check_secured(stateful_set: Option<&Value>) -> anyhow::Result<()> {
    let has_certificates = |set: &Value| {
        let volumes = set["spec"]["template"]["spec"]["volumes"].as_array();
        volumes.into_iter().flatten().any(|volume| volume["name"] == "certificates")
    };
    ensure!(
        stateful_set.is_none_or(has_certificates),
        "this cluster runs without TLS and access control, which the chart now enables by default. \
         Nothing was changed. To keep it open, set security.enabled=false. To secure it, set \
         security.tls=allow and security.accessControl=off, and then follow \
         docs/operate/kubernetes.md#secure-an-open-cluster"
    );
    Ok(())
}

/// Returns the Secrets to write.
fn plan(args: &Args, existing: &Secrets) -> anyhow::Result<Secrets> {
    let name = &args.name;
    let value = |suffix, key: &str| existing.get(suffix)?.get(key).cloned();
    let mut writes = Secrets::new();
    if !existing.contains_key("admin") {
        writes.insert("admin", [("password".to_owned(), random_password())].into());
    }
    let covered = value("tls", "hosts");
    ensure!(
        covered.is_some() == existing.contains_key("tls"),
        "the Secret {name}-tls was not created by this chart: name it in security.certificates"
    );
    // Earlier hosts stay, because pods advertise them until they restart.
    let hosts = covered.iter().flat_map(|it| it.split(','));
    let hosts = with_loopback(hosts.chain(args.host.iter().map(String::as_str)));
    let needs_node = covered != Some(hosts.join(","));
    let metrics_user = args.metrics_user.as_ref();
    let metrics_user = metrics_user.filter(|&it| value("metrics", "user").as_ref() != Some(it));
    if !needs_node && metrics_user.is_none() {
        return Ok(writes);
    }
    let ca = match value("ca", "tls.crt").zip(value("ca", "tls.key")) {
        Some((certificate, key)) => Issued { certificate, key },
        None if covered.is_some() || existing.contains_key("ca") => {
            bail!("cannot issue a certificate: restore the Secret {name}-ca")
        }
        None => {
            let ca = new_authority(CA_DAYS)?;
            writes.insert("ca", pair(&ca, []));
            ca
        }
    };
    let authority = Authority::open(&ca).map_err(anyhow::Error::msg)?;
    let issue = |subject, hosts| {
        authority.issue(subject, hosts, holding(CA_DAYS)).map_err(anyhow::Error::msg)
    };
    if needs_node {
        let more = [("ca.crt", ca.certificate.clone()), ("hosts", hosts.join(","))];
        writes.insert("tls", pair(&issue(NODE, &hosts)?, more));
    }
    if let Some(user) = metrics_user {
        writes.insert("metrics", pair(&issue(user, &[])?, [("user", user.clone())]));
    }
    Ok(writes)
}

fn pair<const N: usize>(issued: &Issued, more: [(&str, String); N]) -> Secret {
    let own = [("tls.crt", issued.certificate.clone()), ("tls.key", issued.key.clone())];
    own.into_iter().chain(more).map(|(key, value)| (key.to_owned(), value)).collect()
}

fn decode(object: &Value) -> anyhow::Result<Secret> {
    let entries = object["data"].as_object().into_iter().flatten().map(|(key, value)| {
        let bytes = STANDARD.decode(value.as_str().unwrap_or_default())?;
        Ok((key.clone(), String::from_utf8(bytes)?))
    });
    entries.collect()
}

/// The Kubernetes API, within the pod's namespace.
struct Api {
    agent: ureq::Agent,
    server: HostPort,
    namespace: String,
    token: String,
}

impl Api {
    fn of_pod() -> anyhow::Result<Self> {
        let variable = |name| std::env::var(name).context(name);
        let file = |name| Path::new(SERVICE_ACCOUNT).join(name);
        let line = |name| ottla_input::first_line(&file(name)).map_err(anyhow::Error::msg);
        let port = variable("KUBERNETES_SERVICE_PORT")?.parse()?;
        let config = ureq::Agent::config_builder()
            .tls_config(ottla_tls::ureq_system_config(Some(&file("ca.crt")))?)
            .proxy(None)
            .max_redirects(0)
            .http_status_as_error(false)
            .timeout_global(Some(REQUEST_TIMEOUT));
        Ok(Self {
            agent: config.build().into(),
            server: HostPort::new(&*variable("KUBERNETES_SERVICE_HOST")?, port),
            namespace: line("namespace")?,
            token: line("token")?,
        })
    }

    fn get(&self, group: &str, kind: &str, name: &str) -> anyhow::Result<Option<Value>> {
        self.send(Method::GET, group, &format!("{kind}/{name}"), ())
    }

    /// Returns `None` if the object does not exist.
    fn send(
        &self,
        method: Method,
        group: &str,
        path: &str,
        body: impl ureq::AsSendBody,
    ) -> anyhow::Result<Option<Value>> {
        let Self { agent, server, namespace, token } = self;
        let request = Request::builder()
            .method(&method)
            .uri(format!("https://{server}/{group}/namespaces/{namespace}/{path}"))
            .header("authorization", format!("Bearer {token}"))
            .header("content-type", "application/json");
        let mut response = agent.run(request.body(body)?).context("calling the Kubernetes API")?;
        let body: Value = serde_json::from_str(&response.body_mut().read_to_string()?)?;
        match response.status() {
            StatusCode::NOT_FOUND => Ok(None),
            status if status.is_success() => Ok(Some(body)),
            status => bail!("{method} {path} failed with {status}: {}", body["message"]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args(host: &str, metrics_user: Option<&str>) -> Args {
        Args {
            name: "ottla".to_owned(),
            host: vec![host.to_owned()],
            metrics_user: metrics_user.map(str::to_owned),
            require_tls: true,
            format: Format::Text,
        }
    }

    #[test]
    fn secrets_are_created_once_and_only_gain_hosts() {
        let mut secrets = plan(&args("a", None), &Secrets::new()).expect("new");
        assert_eq!(Vec::from_iter(secrets.keys().copied()), ["admin", "ca", "tls"]);
        assert!(plan(&args("a", None), &secrets).expect("unchanged").is_empty());

        let writes = plan(&args("b", Some("prometheus")), &secrets).expect("reissued");
        assert_eq!(Vec::from_iter(writes.keys().copied()), ["metrics", "tls"]);
        assert_eq!(writes["tls"]["hosts"], "127.0.0.1,::1,a,b,localhost");
        assert_eq!(writes["tls"]["ca.crt"], secrets["ca"]["tls.crt"]);
        secrets.extend(writes);
        assert!(plan(&args("a", Some("prometheus")), &secrets).expect("unchanged").is_empty());
    }

    #[test]
    fn a_lost_ca_and_a_foreign_secret_are_not_replaced() {
        let mut secrets = plan(&args("a", None), &Secrets::new()).expect("new");
        secrets.remove("ca");
        assert!(plan(&args("a", None), &secrets).expect("needs no CA").is_empty());
        let error = plan(&args("b", None), &secrets).expect_err("needs the CA");
        assert!(error.to_string().contains("restore the Secret ottla-ca"));

        secrets.get_mut("tls").expect("exists").remove("hosts");
        let error = plan(&args("a", None), &secrets).expect_err("the user's");
        assert!(error.to_string().contains("security.certificates"));
    }

    #[test]
    fn only_a_cluster_without_certificates_is_rejected() {
        let with = |volumes| json!({"spec": {"template": {"spec": {"volumes": volumes}}}});
        check_secured(None).expect("a new cluster");
        check_secured(Some(&with(json!([{"name": "certificates"}])))).expect("secured");
        for volumes in [json!(null), json!([{"name": "bucket"}])] {
            let error = check_secured(Some(&with(volumes))).expect_err("open");
            assert!(error.to_string().contains("security.enabled=false"));
        }
    }
}
