//! Encodes JSON keys and values with their topic's schemas.

use crate::registry::RegistryArgs;
use anyhow::Context as _;
use ottla_client::{Client, ProducerRecord};
use ottla_schemas::Encoder;

#[derive(clap::Args)]
pub(super) struct EncodeArgs {
    /// Read these parts as JSON, and encode them with the latest schema of the subject TOPIC-key or
    /// TOPIC-value.
    #[arg(long, value_name = "PART[,PART]", value_parser = ["key", "value"], value_delimiter = ',')]
    pub(super) encode: Vec<String>,

    /// Encode values with a schema of this subject instead.
    #[arg(long, requires = "encode")]
    subject: Option<String>,

    /// Encode values with this version instead.
    #[arg(long, value_name = "N", requires = "encode")]
    schema_version: Option<u32>,

    /// The Protobuf message of values. Default: the schema's first.
    #[arg(long, value_name = "NAME", requires = "encode")]
    message: Option<String>,

    #[command(flatten)]
    registry: RegistryArgs,
}

pub(super) struct Encoders {
    key: Option<Encoder>,
    value: Option<Encoder>,
}

impl EncodeArgs {
    pub(super) fn encoders(&self, client: &Client, topic: &str) -> anyhow::Result<Encoders> {
        let encoder = |part: &str, subject: Option<String>, version, message| {
            let subject = subject.unwrap_or_else(|| format!("{topic}-{part}"));
            let new = || Encoder::new(&self.registry.connect(client)?, &subject, version, message);
            self.encode.iter().any(|it| it == part).then(new).transpose()
        };
        let value =
            encoder("value", self.subject.clone(), self.schema_version, self.message.clone())?;
        Ok(Encoders { key: encoder("key", None, None, None)?, value })
    }
}

impl Encoders {
    pub(super) fn apply(&self, mut record: ProducerRecord) -> anyhow::Result<ProducerRecord> {
        for (part, encoder, data) in
            [("key", &self.key, &mut record.key), ("value", &self.value, &mut record.value)]
        {
            if let (Some(encoder), Some(data)) = (encoder, data) {
                *data = encoder
                    .encode(data)
                    .with_context(|| format!("cannot encode the {part}"))?
                    .into();
            }
        }
        Ok(record)
    }
}
