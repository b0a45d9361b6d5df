//! The routes of Confluent's API.

use super::context::{Context, Outcome};
use super::error::{Code, Error, Result};
use super::request::{check_subject, parse_version};
use crate::stack::isolated;
use serde_json::{Value, json};

fn text(body: String) -> Outcome {
    Outcome { body, ..Outcome::default() }
}

fn schema_text(body: &Value) -> Outcome {
    text(body["schema"].as_str().unwrap_or_default().to_owned())
}

fn wrong_method() -> Error {
    Code::WrongMethod.with("HTTP 405 Method Not Allowed")
}

/// Serializers probe for optional routes, and expect exactly this error.
fn unknown_route() -> Error {
    Code::UnknownRoute.with("HTTP 404 Not Found")
}

impl Context<'_> {
    /// Decides the request.
    ///
    /// # Errors
    /// The request is rejected.
    pub fn decide(&self) -> Result<Outcome> {
        match self.request.parses() {
            true => isolated(|| Ok(self.route())).map_err(Error::invalid_schema)?,
            false => self.route(),
        }
    }

    fn route(&self) -> Result<Outcome> {
        let body = match (&*self.request.method, &self.request.path()[..]) {
            (_, ["subjects", subject, rest @ ..]) => {
                return self.route_subject(check_subject(subject)?, rest);
            }
            (_, [route @ ("config" | "mode")]) => return self.route_settings(route, ""),
            (_, [route @ ("config" | "mode"), subject]) => {
                return self.route_settings(route, check_subject(subject)?);
            }
            ("POST", ["compatibility", "subjects", subject, "versions", version @ ..])
                if version.len() <= 1 =>
            {
                self.test_compatibility(
                    check_subject(subject)?,
                    version.first().map(|it| parse_version(it)).transpose()?,
                )?
            }
            ("GET" | "POST", []) => json!({}),
            ("GET", ["subjects"]) => self.list_subjects(),
            ("GET", ["schemas"]) => return self.list_schemas().map(text),
            ("GET", ["schemas", "types"]) => json!(["JSON", "PROTOBUF", "AVRO"]),
            ("GET", ["schemas", "ids" | "guids", id]) => self.get_schema(id)?,
            ("GET", ["schemas", "ids", id, "schema"]) => {
                return Ok(schema_text(&self.get_schema(id)?));
            }
            ("GET", ["schemas", "ids", id, "subjects"]) => self.subjects_of_id(id)?,
            ("GET", ["schemas", "ids", id, "versions"]) => self.versions_of_id(id)?,
            ("GET", ["schemas", "guids", guid, "ids"]) => self.ids_of_guid(guid)?,
            ("GET", ["contexts"]) => json!(["."]),
            ("GET", ["v1", "metadata", "id"]) => {
                let clusters = json!({ "kafka-cluster": self.cluster_id, "schema-registry-cluster": "schema-registry" });
                json!({ "id": self.cluster_id, "scope": { "path": [], "clusters": clusters } })
            }
            ("GET", ["v1", "metadata", "version"]) => {
                json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "" })
            }
            (
                _,
                []
                | ["subjects" | "schemas"]
                | ["schemas", "types"]
                | ["schemas", "ids" | "guids", _]
                | ["compatibility", "subjects", _, "versions", ..],
            ) => return Err(wrong_method()),
            (_, [feature @ ("contexts" | "exporters" | "dek-registry"), ..]) => {
                return Err(Code::UnknownRoute.with(Error::unsupported(feature)));
            }
            _ => return Err(unknown_route()),
        };
        Ok(Outcome::new(&body, []))
    }

    fn route_subject(&self, subject: &str, path: &[&str]) -> Result<Outcome> {
        let body = match (&*self.request.method, path) {
            ("POST", []) => self.look_up(subject)?,
            ("POST", ["versions"]) => return self.register(subject),
            ("DELETE", []) => return self.delete_subject(subject),
            ("DELETE", ["versions", version]) => {
                return self.delete_version(subject, parse_version(version)?);
            }
            ("GET", ["metadata"]) => self.find_by_metadata(subject)?,
            ("GET", ["versions"]) => self.list_versions(subject)?,
            ("GET", ["versions", version]) => self.get_version(subject, parse_version(version)?)?,
            ("GET", ["versions", version, "schema"]) => {
                return Ok(schema_text(&self.get_version(subject, parse_version(version)?)?));
            }
            ("GET", ["versions", version, "referencedby"]) => {
                self.referenced_by(subject, parse_version(version)?)?
            }
            (_, ["versions", _, "tags"]) => return Err(Error::unsupported("tags")),
            (_, [] | ["versions"] | ["versions", _]) => return Err(wrong_method()),
            _ => return Err(unknown_route()),
        };
        Ok(Outcome::new(&body, []))
    }

    fn route_settings(&self, route: &str, subject: &str) -> Result<Outcome> {
        match (&*self.request.method, route) {
            ("GET", "config") => Ok(Outcome::new(&self.get_config(subject)?, [])),
            ("PUT", "config") => self.set_config(subject),
            ("DELETE", "config") => self.delete_config(subject),
            ("GET", _) => Ok(Outcome::new(&self.get_mode(subject)?, [])),
            ("PUT", _) => self.set_mode(subject),
            ("DELETE", _) => self.delete_mode(subject),
            _ => Err(wrong_method()),
        }
    }
}
