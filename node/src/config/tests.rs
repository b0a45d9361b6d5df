//! Accepted and refused configurations, and that an error names the option.

use super::*;
use std::io::Write;

const GOOD: &str = r#"
    node_id = 1
    cluster_id = "test"
    data_dir = "d"
    [voters]
    1 = "127.0.0.1:7401"
"#;

fn load(text: &str, flags: &[(&str, &str)]) -> Result<NodeConfig, String> {
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    file.write_all(text.as_bytes()).expect("written");
    let flags: Vec<_> = flags.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    NodeConfig::load(Some(file.path()), &flags).map_err(|e| e.to_string())
}

#[test]
fn defaults_and_flags_over_the_file() {
    let config = load(GOOD, &[("listen", "127.0.0.1:9999"), ("voters", "1=a:1,2=b:2")])
        .expect("a good configuration");
    assert_eq!(config.advertised().to_string(), "127.0.0.1:9999");
    assert_eq!(config.voters.len(), 2);
    assert_eq!(config.session_timeout_ms, 500);
    let slower = load(GOOD, &[("heartbeat_interval_ms", "400")]).expect("a good configuration");
    assert_eq!(slower.session_timeout_ms, 2_000);
}

#[test]
fn further_data_directories_come_after_the_first() {
    let text = format!("extra_data_dirs = [\"e\", \"f\"]\n{GOOD}");
    let paths = |config: NodeConfig| config.data_dirs();
    let expected = |names: &[&str]| names.iter().map(PathBuf::from).collect::<Vec<_>>();
    assert_eq!(load(&text, &[]).map(paths), Ok(expected(&["d", "e", "f"])));
    let flag = [("extra_data_dirs", "x, y,")];
    assert_eq!(load(&text, &flag).map(paths), Ok(expected(&["d", "x", "y"])));
    assert_eq!(load(&text, &[("extra_data_dirs", "")]).map(paths), Ok(expected(&["d"])));
    assert_eq!(load(GOOD, &[]).map(paths), Ok(expected(&["d"])));
}

/// A node can tell where each of its options was set.
#[test]
fn every_value_says_who_gave_it() {
    let text = format!("extra_data_dirs = [\"e\", \"f\"]\nhot_tail_bytes = 0\n{GOOD}");
    let config = load(&text, &[("log_level", "warn")]).expect("a good configuration");
    let given = |name: &str| {
        let Given { value, origin } = config.given.get(name)?;
        Some((value.as_str(), *origin))
    };
    assert_eq!(given("log_level"), Some(("warn", Origin::Flag)));
    assert_eq!(given("hot_tail_bytes"), Some(("0", Origin::File)));
    assert_eq!(given("extra_data_dirs"), Some(("e,f", Origin::File)));
    assert_eq!(given("voters"), Some(("1=127.0.0.1:7401", Origin::File)));
    assert_eq!(given("dev"), Some(("false", Origin::Default)));
    assert_eq!(given("replica_lag_max_ms"), Some(("10000", Origin::Default)));
    assert_eq!(given("rack"), None);
}

/// A node that is not among the voters joins the cluster that they are.
#[test]
fn a_node_need_not_vote() {
    let config = load(GOOD, &[("node_id", "9")]).expect("a good configuration");
    assert_eq!((config.node_id, config.voters.len()), (9, 1));
    assert!(load(GOOD, &[("voters", "x=a:1")]).expect_err("no id").contains("not a node id"));
}

/// Each option can be set by flag and environment, and nothing else can.
#[test]
fn every_field_is_an_option() {
    let error = toml::from_str::<NodeConfig>("no_such_key = 1").expect_err("unknown key");
    let error = error.message();
    let (_, listed) = error.split_once("expected one of ").expect("a list of the fields");
    let mut fields: Vec<_> = listed.trim().split(", ").map(|f| f.trim_matches('`')).collect();
    let mut options: Vec<_> = node_options().map(|option| option.name).collect();
    fields.sort_unstable();
    options.sort_unstable();
    assert_eq!(fields, options);
}

/// Files as Windows, templates that quote everything, and people write them.
#[test]
fn a_file_is_read_however_it_was_saved() {
    let expected = load(GOOD, &[]).expect("a good configuration");
    let windows = GOOD.replace('\n', "\r\n");
    for text in [windows.clone(), format!("\u{feff}{windows}"), GOOD.replace("= 1\n", "= \"1\"\n")]
    {
        assert_eq!(load(&text, &[]), Ok(expected.clone()), "{text}");
    }
    let mut file = tempfile::NamedTempFile::new().expect("a temporary file");
    let utf16 =
        format!("\u{feff}{GOOD}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    file.write_all(&utf16).expect("written");
    assert_eq!(NodeConfig::load(Some(file.path()), &[]).expect("a good configuration"), expected);
    let units = format!("hot_tail_bytes = \"64MiB\"\nlog_level = \"WARN\"\n{GOOD}");
    let config = load(&units, &[("offsets_retention_ms", "7d")]).expect("a good configuration");
    assert_eq!((config.hot_tail_bytes, &*config.log_level), (64 << 20, "warn"));
    assert_eq!(config.offsets_retention_ms, 7 * 24 * 3_600_000);
}

/// An error names the place to change.
#[test]
fn a_wrong_value_is_told_with_its_option_and_its_line() {
    for (line, option) in [
        ("node_id = \"one\"", "node_id"),
        ("listen = \"localhost:7401\"", "listen"),
        ("listen = 7401", "listen"),
        ("hot_tail_bytes = 1e6", "hot_tail_bytes"),
        ("advertise = \"PLAINTEXT://ottla-1:7401\"", "advertise"),
        ("log_level = \"warning\"", "log_level"),
        ("log_level = \"\"", "log_level"),
        ("data_dir = \"~/ottla\"", "data_dir"),
        ("journal_dir = \"d/set-aside/j\"", "journal_dir"),
        ("voters = { 1 = \"a:1\", 2 = \"a:1\" }", "voters"),
        ("voters = { 1 = \"a:0\" }", "voters"),
        ("log_levl = \"warn\"", "log_levl"),
    ] {
        let name = line.split(' ').next().expect("a name");
        let mut others: Vec<&str> = GOOD.lines().filter(|l| !l.trim().starts_with(name)).collect();
        if name == "voters" {
            others.retain(|l| !l.contains("7401"));
            others.retain(|l| !l.contains("[voters]"));
        }
        let text = format!("# mine\n\n{line}\n{}", others.join("\n"));
        let error = load(&text, &[]).expect_err(line);
        assert!(error.contains(", line 3: ") && error.contains(&format!("`{option}`")), "{error}");
    }
    let error = load(GOOD, &[("advertise", "::1:7401")]).expect_err("no brackets");
    assert!(error.starts_with("command line: configuration option `advertise`"), "{error}");
}

/// A target alone is not a level: a filter must say which level it wants.
#[test]
fn a_filter_of_log_lines_may_be_any_of_tracings() {
    for filter in ["info,ottla_node[span]=debug", "ottla-node=trace", "off"] {
        let config = load(GOOD, &[("log_level", filter)]).expect(filter);
        assert_eq!(config.log_level, filter);
    }
    for filter in ["verbose", "info,fatal", "info,ottla_node", "a=b=c"] {
        assert!(load(GOOD, &[("log_level", filter)]).is_err(), "{filter}");
    }
}

#[test]
fn what_is_wrong_is_named() {
    let cases = [
        ("node_id", "0", "node_id"),
        ("node_id", "many", "node_id"),
        ("cluster_id", "a b", "cluster_id"),
        ("listen", "0.0.0.0:7401", "advertise"),
        ("advertise", "0.0.0.0:7401", "advertise"),
        ("voters", "1=nowhere", "nowhere"),
        ("session_timeout_ms", "100", "session_timeout_ms"),
        ("log_format", "xml", "xml"),
        ("max_in_flight_produce_bytes", "8388607", "8388608 to 268435456"),
        ("hot_tail_bytes", "-1", "0 to 4294967295"),
        ("log_retention_check_ms", "0", "log_retention_check_ms"),
        ("log_cleaner_bytes_per_second", "0", "log_cleaner_bytes_per_second"),
        ("log_cleaner_key_map_bytes", "0", "log_cleaner_key_map_bytes"),
    ];
    for (option, value, expected) in cases {
        let error = load(GOOD, &[(option, value)]).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn only_whoever_asks_for_the_console_has_it() {
    let has = |flags: &[(&str, &str)]| load(GOOD, flags).map(|config| config.has_console());
    assert_eq!(has(&[]), Ok(false));
    assert_eq!(has(&[("console", "true")]), Ok(true));
    assert_eq!(has(&[("dev", "true")]), Ok(true));
    assert_eq!(has(&[("dev", "true"), ("console", "false")]), Ok(false));
}

#[test]
fn a_named_listener_inherits_tls_but_never_the_nodes_ca() {
    let text = format!(
        "tls = 'require'\ntls_ca = 'ca'\ntls_certificate = 'cert'\ntls_key = 'key'\n\
         access_control = 'on'\n{GOOD}\n[listeners.out]\nkafka_listen = '0.0.0.0:9094'\n\
         kafka_advertise = 'old:1'\nauthentication = ['scram']\n"
    );
    let config = load(&text, &[("listeners.out.kafka_advertise", "new:2")]).expect("valid");
    let [_, out] = &config.listeners()[..] else { panic!("two listeners") };
    assert_eq!((out.addresses().grpc, out.addresses().kafka), (None, Some(("new".to_owned(), 2))));
    assert_eq!(
        (out.mode, &out.tls.ca, &out.tls.hosts),
        (TlsMode::Require, &None, &vec!["new".into()])
    );
    assert_eq!(out.tls.client_auth, ottla_tls::ClientAuth::None);
    let variable = split_variable("OTTLA_LISTENERS_MY_NET_KAFKA_LISTEN");
    assert_eq!(variable, Some(("my_net".to_owned(), "kafka_listen")));
}

#[test]
fn a_listener_that_cannot_work_is_rejected() {
    let (port, on) = (("listeners.out.listen", "127.0.0.1:1"), ("access_control", "on"));
    let nodes = ("authentication", "node");
    for (flags, expected) in [
        (&[("listeners.out.listen", "0.0.0.0:1")][..], "`out`: configuration option `advertise`"),
        (&[("listeners.out.listen", "127.0.0.1:7401")], "another port uses"),
        (&[("listeners.out.advertise", "a:1")], "unless `kafka_listen`"),
        (&[("listeners.out.kafka_lisen", "127.0.0.1:1")], "did you mean `kafka_listen`"),
        (&[("listeners.default.listen", "127.0.0.1:1")], "cannot name a listener"),
        (&[port, ("listeners.out.tls", "require")], "`tls_certificate`: needed"),
        (&[port, ("listeners.out.authentication", "plain")], "needs `access_control`"),
        (&[port, on, nodes, ("listeners.out.authentication", "node")], "only the default listener"),
        (
            &[port, on, nodes, ("listeners.out.authentication", "ldap")],
            "`authentication`: unknown variant `ldap`",
        ),
        (&[port, on, nodes, ("listeners.out.authentication", "certificate")], "needs `tls`"),
        (&[on, nodes, ("kafka_listen", "127.0.0.1:1")], "reserved for nodes"),
        (&[("http_listener", "out")], "no listener is named"),
    ] {
        let error = load(GOOD, flags).expect_err(expected);
        assert!(error.contains(expected), "{error}");
    }
    load(GOOD, &[port, on, nodes, ("listeners.out.authentication", "plain")]).expect("a mesh");
}
