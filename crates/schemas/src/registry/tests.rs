use super::*;
use crate::{CopyPlan, RegistryClient, Rule, Validator};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::sync::Arc;

#[derive(Clone)]
struct Registry {
    state: State,
    log: Vec<Record>,
    origin: Origin,
    /// `None` has all rights.
    rights: Option<Vec<Right<'static>>>,
}

/// Its ids start at 1, like those of a registry from 0.5.0.
impl Default for Registry {
    fn default() -> Self {
        let (mut state, origin) = (State::default(), Origin::default());
        let cursor = Record(super::record::Change::Ids(origin.cursor(1)));
        state.apply(cursor.clone());
        Self { state, log: vec![cursor], origin, rights: None }
    }
}

impl Caller for Registry {
    fn has(&self, right: Right<'_>) -> bool {
        self.rights.as_ref().is_none_or(|all| all.contains(&right))
    }

    fn require(&self, right: Right<'_>) -> Result<(), String> {
        if self.has(right) { Ok(()) } else { Err(format!("{right:?}")) }
    }
}

impl Registry {
    fn send(&mut self, method: &str, path: &str, body: &str) -> Result<String, Error> {
        let (request, cache) = (&Request::parse(method, path, body)?, &SchemaCache::default());
        let Self { state, origin, .. } = &*self;
        let outcome =
            Context { request, state, cache, caller: self, origin, cluster_id: "c", now_ms: 1 }
                .decide()?;
        for record in outcome.records {
            self.log.retain(|it| it.key() != record.key());
            self.log.push(Record::decode(record.value().as_bytes()).unwrap());
            self.state.apply(record);
        }
        let mut replayed = State::default();
        self.log.iter().for_each(|it| replayed.apply(it.clone()));
        assert_eq!(replayed, self.state, "the compacted log gives the same state");
        Ok(outcome.body)
    }

    /// Returns the body, or the error code.
    fn call(&mut self, request: &str, body: Value) -> Value {
        let (method, path) = request.split_once(' ').unwrap();
        self.send(method, path, &body.to_string())
            .map_or_else(|it| it.code.into(), |it| it.parse().unwrap())
    }

    fn run(&mut self, request: &str) -> Value {
        self.call(request, Value::Null)
    }

    /// Returns the id, or the error code.
    fn register(&mut self, subject: &str, body: Value) -> u64 {
        let response = self.call(&format!("POST /subjects/{subject}/versions"), body);
        response.get("id").unwrap_or(&response).as_u64().unwrap()
    }

    fn into_client(self) -> RegistryClient {
        let registry = Arc::new(Mutex::new(self));
        RegistryClient::built_in(move |method, path, body| {
            Ok(registry
                .lock()
                .send(method, path, &body)
                .map_or_else(|it| (it.status(), it.body()), |it| (200, it)))
        })
    }
}

/// A field that ends with `?` has a default.
fn record(fields: &str) -> Value {
    let field = |name: &str| match name.strip_suffix('?') {
        Some(name) => json!({ "name": name, "type": "int", "default": 0 }),
        None => json!({ "name": name, "type": "int" }),
    };
    let fields = Vec::from_iter(fields.split_whitespace().map(field));
    json!({ "schema": json!({ "type": "record", "name": "R", "fields": fields }).to_string(), "references": null })
}

fn referrer() -> Value {
    json!({ "schema": r#"["null","R"]"#, "references": [{ "name": "R", "subject": "base", "version": 1 }] })
}

fn with(mut body: Value, name: &str, value: impl Into<Value>) -> Value {
    body[name] = value.into();
    body
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    for (level, accepted) in [
        ("NONE", [true; 4]),
        ("BACKWARD", [false, true, true, true]),
        ("BACKWARD_TRANSITIVE", [false, true, false, true]),
        ("FORWARD", [true, false, true, true]),
        ("FORWARD_TRANSITIVE", [true, false, true, false]),
        ("FULL", [false, false, true, true]),
        ("FULL_TRANSITIVE", [false; 4]),
    ] {
        let mut registry = Registry::default();
        registry.call("PUT /config", json!({ "compatibility": level }));
        assert_eq!(["a b", "a b? c?"].map(|it| registry.register("s", record(it))), [1, 2]);
        let ids = ["a b d", "b", "a b c", "a"].map(|it| registry.clone().register("s", record(it)));
        assert_eq!(ids, accepted.map(|it| if it { 3 } else { 409 }), "{level}");
    }
}

#[test]
fn a_rejection_names_the_field_and_the_remedy() {
    let mut registry = Registry::default();
    registry.register("s", record("a"));
    let error =
        registry.send("POST", "/subjects/s/versions", &record("a total").to_string()).unwrap_err();
    assert!(
        ["total", "writer: version 1", "Remedy: ", "default"]
            .iter()
            .all(|it| error.message.contains(it)),
        "{error}"
    );
}

#[test]
fn a_deleted_id_never_gets_another_meaning() {
    let mut registry = Registry::default();
    assert_eq!(
        [registry.register("base", record("a")), registry.register("user", referrer())],
        [1, 2]
    );
    let guid = registry.run("GET /schemas/ids/2")["guid"].clone();
    assert_eq!(registry.run("DELETE /subjects/base"), 42206);
    for subject in ["user", "base"] {
        assert_eq!(registry.run(&format!("DELETE /subjects/{subject}")), json!([1]));
    }
    assert_eq!(registry.run("GET /schemas/ids/2")["id"], 2);
    assert_eq!(registry.run("DELETE /subjects/base?permanent=true"), 42206);
    for subject in ["user", "base"] {
        assert_eq!(registry.run(&format!("DELETE /subjects/{subject}?permanent=true")), json!([1]));
    }
    assert_eq!(registry.run("GET /schemas/ids/2"), 40403);
    assert_eq!(
        [registry.register("base", record("b")), registry.register("user", referrer())],
        [3, 4]
    );
    assert_ne!(registry.run("GET /schemas/ids/4")["guid"], guid);
    registry.call("PUT /mode?force=true", json!({ "mode": "IMPORT" }));
    assert_eq!(registry.register("s", with(record("c"), "id", 1)), 42205);
}

#[test]
fn ids_skip_those_that_a_restore_may_have_lost() {
    let mut backup = Registry::default();
    backup.register("s", record("a"));
    let restore = |from: &Registry, lineage: &str, random| {
        let origin = Origin { lineage: lineage.into(), random };
        let mut restored = Registry { origin, ..from.clone() };
        (
            ["b", "c"].map(|it| {
                restored.register(&format!("{lineage}{it}"), record(&format!("{lineage}{it}")))
            }),
            restored,
        )
    };
    let (ids, restored) = restore(&backup, "x", 0);
    assert_eq!(ids, [100_000_000, 100_000_001]);
    assert_eq!(restore(&backup, "y", u32::MAX).0[0], 594_967_295);
    assert!(restore(&restored, "z", 2).0[0] > 101_000_001);
    let new = Registry { state: State::default(), log: Vec::new(), ..Registry::default() };
    assert_eq!(restore(&new, "", 0).0, ids);
    assert_eq!(restore(&new, "", 7).0, [100_000_007, 100_000_008]);
}

#[test]
fn a_user_reads_only_its_subjects_and_their_references() {
    let mut registry = Registry::default();
    for (subject, body) in [("base", record("a")), ("own", referrer()), ("base", record("a b?"))] {
        registry.register(subject, body);
    }
    registry.rights =
        Some(vec![Right::Read("own"), Right::Register("own"), Right::AddVersion("own")]);
    assert_eq!(registry.run("GET /subjects"), json!(["own"]));
    assert_eq!(registry.run("GET /schemas").as_array().unwrap().len(), 1);
    assert_eq!(registry.run("GET /subjects/base/versions/1")["id"], 1);
    assert_eq!(registry.run("GET /schemas/ids/1/subjects"), json!([]));
    for request in [
        "GET /schemas/ids/3",
        "GET /subjects/base/versions/2",
        "GET /subjects/none/versions",
        "GET /config/base",
        "POST /subjects/base",
        "POST /compatibility/subjects/base/versions",
        "DELETE /subjects/own",
        "DELETE /config",
        "PUT /mode/own",
    ] {
        assert_eq!(registry.run(request), 40301, "{request}");
    }
    let mut hidden = referrer();
    hidden["references"][0]["version"] = 2.into();
    assert_eq!(registry.register("own", hidden), 40301);
    let mut set = |level| registry.call("PUT /config/own", json!({ "compatibility": level }));
    assert_eq!(
        [set("BACKWARD"), set("NONE")],
        [json!({ "compatibility": "BACKWARD" }), json!(40301)]
    );
    registry.rights = Some(vec![Right::Read("base")]);
    assert_eq!(registry.run("GET /subjects/base/versions/1/referencedby"), json!([]));
}

#[test]
fn metadata_is_merged_and_inherited() {
    let mut registry = Registry::default();
    registry
        .call("PUT /config", json!({ "overrideMetadata": { "properties": { "env": "prod" } } }));
    let first =
        with(record("a"), "metadata", json!({ "properties": { "owner": "x", "env": "dev" } }));
    let ids =
        [first.clone(), first, record("a"), record("a b?")].map(|it| registry.register("s", it));
    assert_eq!(ids, [1, 1, 1, 2]);
    let found = registry.run("GET /subjects/s/metadata?key=owner&value=x&key=env&value=prod");
    assert_eq!(found["version"], 2);
}

#[test]
fn bad_requests_store_nothing() {
    let mut registry = Registry::default();
    let deep = (0..124).fold(json!({}), |inner, _| json!({ "a": inner }));
    for (request, body, code) in [
        ("POST /subjects/s/versions", json!({ "schema": "[".repeat(500_000) }), 42201),
        ("POST /subjects/s/versions", json!({ "schema": " ".repeat(1 << 20) + "\"int\"" }), 42201),
        ("POST /subjects/s/versions", with(record("a"), "metadata", deep), 400),
        ("POST /subjects/base/versions", referrer(), 42201),
        ("POST /subjects/:.context:s/versions", record("a"), 42205),
        ("POST /subjects/a%00/versions", record("a"), 42208),
        ("PUT /config/s", json!({ "alias": "t" }), 42205),
        ("GET /associations/resources/-/t", Value::Null, 404),
    ] {
        assert_eq!(registry.call(request, body), code, "{request}");
    }
    assert_eq!(registry.log, Registry::default().log);
}

#[test]
fn a_copy_is_exact_and_repeatable() {
    let mut source = Registry::default();
    source.call("PUT /mode", json!({ "mode": "IMPORT" }));
    for (subject, body, id) in
        [("base", record("a"), 9), ("a%2Fb", referrer(), 7), ("old", json!({ "schema": "{" }), 8)]
    {
        assert_eq!(source.register(subject, with(body, "id", id)), id);
    }
    source.run("DELETE /subjects/a%2Fb");
    source.call("PUT /config/base", json!({ "compatibility": "FULL" }));
    source.call("PUT /mode/base", json!({ "mode": "READONLY" }));
    let (from, to) = (source.into_client(), Registry::default().into_client());
    for changes in [(3, 1), (0, 0)] {
        let plan = CopyPlan::new(&from, &to).unwrap();
        assert_eq!(plan.changes(), changes);
        plan.apply(&to).unwrap();
    }
    for path in ["/schemas?deleted=true", "/config/base", "/mode/base"] {
        assert_eq!(to.get::<Value>(path).unwrap(), from.get::<Value>(path).unwrap());
    }
    let id = |path, body| to.call::<Value>("POST", path, &body).unwrap()["id"].clone();
    let reformatted = json!({ "schema": r#"{"type": "record", "name": "R", "fields": [{"name": "a", "type": {"type": "int"}}]}"# });
    assert_eq!(
        [id("/subjects/base/versions", reformatted), id("/subjects/new/versions", record("z"))],
        [9, 100_009]
    );

    let mut other = Registry::default();
    other.register("base", record("b"));
    let error = CopyPlan::new(&from, &other.into_client()).err().unwrap();
    assert!(format!("{error:#}").contains("another id"), "{error:#}");
}

#[test]
fn records_must_name_a_live_version_of_their_subject() {
    let (mut registry, cache) = (Registry::default(), SchemaCache::default());
    for (subject, fields) in [("s", "a"), ("s", "a b?"), ("other", "c")] {
        registry.register(subject, record(fields));
    }
    registry.run("DELETE /subjects/s/versions/2");
    let guid: uuid::Uuid =
        serde_json::from_value(registry.run("GET /schemas/ids/1")["guid"].take()).unwrap();
    let header = [&[1][..], guid.as_bytes()].concat();
    let mut validators =
        [Rule::Id, Rule::Full].map(|it| Validator::new(&registry.state, &cache, "s", it));
    for (data, header, expected) in [
        (&b"\0\0\0\0\x01\x02"[..], None, [true, true]),
        (b"\x02", Some(&header[..]), [true, true]),
        (b"\0\0\0\0\x01", None, [true, false]),
        (b"\0\0\0\0\x01\x02", Some(b"malformed"), [false, false]),
        (b"\0\0\0\0\x02\x02\x02", None, [false, false]),
        (b"\0\0\0\0\x03\x02", None, [false, false]),
        (b"text", None, [false, false]),
    ] {
        assert_eq!(
            validators.each_mut().map(|it| it.check(data, header).is_ok()),
            expected,
            "{data:?}"
        );
    }
}

/// Feature level 7 stores this form, and its fingerprints must not change.
#[test]
fn the_stored_format_is_stable() {
    let mut registry = Registry::default();
    registry.register("s", json!({ "schema": "\"int\"" }));
    registry.call("PUT /config/s", json!({ "compatibility": "FULL" }));
    let log =
        String::from_iter(registry.log.iter().map(|it| format!("{} {}\n", it.key(), it.value())));
    assert_eq!(log, include_str!("level-7.txt"));
}
