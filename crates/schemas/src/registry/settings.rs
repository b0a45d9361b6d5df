//! `/config` and `/mode`. The empty subject stands for the whole registry.

use super::config::{Config, Mode, keyword, object};
use super::context::{Context, Outcome, Right};
use super::error::{Code, Error, Result};
use super::record::{Change, Settings};
use serde_json::{Value, json};

fn right(subject: &str) -> Right<'_> {
    if subject.is_empty() { Right::Administer } else { Right::Configure(subject) }
}

impl Context<'_> {
    fn check_readable(
        &self,
        subject: &str,
        is_set: bool,
        (code, what): (Code, &str),
    ) -> Result<()> {
        if subject.is_empty() {
            return Ok(());
        }
        if !self.caller.has(right(subject)) {
            self.require(Right::Read(subject))?;
        }
        match is_set || self.request.flag("defaultToGlobal") {
            true => Ok(()),
            false => Err(code.with(format_args!(
                "Subject '{subject}' does not have subject-level {what} configured"
            ))),
        }
    }

    fn store(&self, subject: &str, settings: Settings, body: &Value) -> Outcome {
        let has_changed = settings != self.state.settings(subject);
        Outcome::new(
            body,
            has_changed.then(|| Change::Settings { subject: subject.to_owned(), settings }),
        )
    }

    pub(super) fn get_config(&self, subject: &str) -> Result<Value> {
        self.check_readable(
            subject,
            self.state.settings(subject).config.is_some(),
            (Code::ConfigNotFound, "compatibility"),
        )?;
        Ok(match self.request.flag("own") {
            true => json!(self.state.settings(subject).config.unwrap_or_default()),
            false => self.state.config(subject).to_response(),
        })
    }

    pub(super) fn set_config(&self, subject: &str) -> Result<Outcome> {
        let (change, in_force) = (Config::parse(&self.request.body)?, self.state.config(subject));
        let body = json!(Config {
            compatibility: change.compatibility.or(in_force.compatibility),
            ..change.clone()
        });
        // KafkaJS sets the level when it registers a subject's first version.
        let is_only_writer = !subject.is_empty()
            && !self.caller.has(right(subject))
            && self.caller.has(Right::Register(subject));
        let replaces = self.request.flag("own");
        if is_only_writer && !replaces && change.clone().or(&in_force) == in_force {
            return Ok(Outcome::new(&body, []));
        }
        self.require(right(subject))?;
        self.state.check_writable(subject)?;
        self.state.check_space()?;
        let Settings { config, mode } = self.state.settings(subject);
        let config = match replaces {
            true => Some(change).filter(|it| *it != Config::default()),
            false => Some(change.or(&config.unwrap_or_default())),
        };
        Ok(self.store(subject, Settings { config, mode }, &body))
    }

    pub(super) fn delete_config(&self, subject: &str) -> Result<Outcome> {
        self.require(right(subject))?;
        self.state.check_writable(subject)?;
        let Settings { config, mode } = self.state.settings(subject);
        if config.is_none() && !subject.is_empty() {
            return Err(Error::unknown_subject(subject));
        }
        Ok(self.store(
            subject,
            Settings { config: None, mode },
            &self.state.config(subject).to_response(),
        ))
    }

    pub(super) fn get_mode(&self, subject: &str) -> Result<Value> {
        self.check_readable(
            subject,
            self.state.settings(subject).mode.is_some(),
            (Code::ModeNotFound, "mode"),
        )?;
        Ok(json!({ "mode": self.state.mode(subject) }))
    }

    pub(super) fn set_mode(&self, subject: &str) -> Result<Outcome> {
        self.require(right(subject))?;
        let mode = keyword(object(&self.request.body)?.get("mode"), Code::InvalidMode)?;
        if mode == Some(Mode::Import) && self.state.mode(subject) != Mode::Import {
            self.require(Right::Administer)?;
            let mut live = self.state.versions.iter().filter(|(_, it)| !it.deleted);
            if !self.request.flag("force")
                && live.any(|(key, _)| subject.is_empty() || *key.0 == *subject)
            {
                return Err(Code::NotPermitted
                    .with("Cannot import since found existing subjects: set force=true"));
            }
        }
        // A full registry must be able to leave read-only mode.
        if !subject.is_empty() {
            self.state.check_space()?;
        }
        Ok(self.store(
            subject,
            Settings { mode, ..self.state.settings(subject) },
            &json!({ "mode": mode }),
        ))
    }

    pub(super) fn delete_mode(&self, subject: &str) -> Result<Outcome> {
        self.require(right(subject))?;
        let Settings { config, mode } = self.state.settings(subject);
        if mode.is_none() && !subject.is_empty() {
            return Err(Error::unknown_subject(subject));
        }
        Ok(self.store(
            subject,
            Settings { config, mode: None },
            &json!({ "mode": mode.unwrap_or_default() }),
        ))
    }
}
