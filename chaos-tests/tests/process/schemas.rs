//! The schema registry and validation, together with retries, queues and backups.

use crate::plain::{ottla, succeeded};
use crate::queue_edges::{JOBS, next, until_dead_letters};
use crate::tiering::start;
use ottla_client::v1::{self, ErrorReason as R, produce_request::Payload};
use ottla_client::{Client, ProducerRecord, StartPosition};
use ottla_proto::{ApiError, SCHEMAS_TOPIC};
use serde_json::{Value, json};

const VALIDATES: [(&str, &str); 1] = [("schema.value.validation", "json")];

/// Registers a JSON Schema that requires an integer field, and returns its id.
pub(crate) async fn register(client: &Client, topic: &str, field: &str) -> anyhow::Result<u64> {
    let schema = json!({ "type": "object", "properties": { field: { "type": "integer" } }, "required": [field] });
    let body = json!({ "schemaType": "JSON", "schema": schema.to_string() }).to_string();
    let response = client
        .admin()
        .call_registry("POST", &format!("/subjects/{topic}-value/versions"), &body)
        .await?;
    response.body.parse::<Value>()?["id"].as_u64().ok_or_else(|| anyhow::anyhow!(response.body))
}

#[tokio::test]
async fn validation_rejects_whole_batches_but_no_retry_of_a_stored_one() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic("t", 1, &[]).await?;
    register(&client, "t", "total").await?;
    let write = async |base_sequence, values: &[Option<&'static str>]| {
        let records = values
            .iter()
            .map(|it| v1::Record { value: it.map(Into::into), ..Default::default() })
            .collect();
        let producer = Some(v1::ProducerPlace { producer_id: 7, producer_epoch: 0, base_sequence });
        let request = v1::ProduceRequest {
            topic: "t".into(),
            producer,
            payload: Some(Payload::Records(v1::RecordSet { records })),
            ..Default::default()
        };
        let response = cluster.log_client(1).unwrap().produce(request).await;
        response.map(|it| it.get_ref().base_offset()).map_err(|it| ApiError::from_status(&it))
    };
    let (good, bad) = (Some(r#"{"total":1}"#), Some(r#"{"total":"1"}"#));
    assert_eq!(write(0, &[bad]).await?, 0);
    cluster.ottla(&["topic", "alter", "t", "--config=schema.value.validation=json"])?;
    assert_eq!(write(0, &[bad]).await?, 0);
    let error = write(1, &[good, bad]).await.unwrap_err();
    assert_eq!(error.reason, R::InvalidRecord);
    assert!(error.message.contains("record 1") && error.message.contains("`total`"), "{error}");
    assert_eq!(write(1, &[good, None]).await?, 1);
    cluster.create_topic("lines", 1, &VALIDATES).await?;
    register(&client, "lines", "total").await?;
    let input = [good, good, bad, good].map(Option::unwrap).join("\n");
    let error =
        String::from_utf8(ottla(&cluster, &["produce", "lines"], input.as_bytes())?.stderr)?;
    assert!(error.contains("line 3: "), "{error}");

    cluster.ottla(&["topic", "alter", "t", "--config=schema.validation.action=count"])?;
    assert_eq!(write(3, &[bad]).await?, 3);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_write_dead_letters_and_the_registry_but_clients_cannot() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(3).await?;
    cluster.create_topic(JOBS, 3, &[]).await?;
    cluster.create_topic("jobs-dead", 3, &VALIDATES).await?;
    register(&client, "jobs-dead", "total").await?;
    let (mut jobs, producer) = (client.work_queue(JOBS).open(), client.producer());
    for partition in 0..3 {
        producer
            .send_and_wait(
                JOBS,
                ProducerRecord { partition: Some(partition), ..ProducerRecord::value("text") },
            )
            .await?;
        next(&mut jobs).await?.reject("a bug").await?;
    }
    until_dead_letters(&client, 3).await?;
    for (topic, reason) in [("jobs-dead", R::InvalidRecord), (SCHEMAS_TOPIC, R::InvalidTopicName)] {
        let error =
            producer.send_and_wait(topic, ProducerRecord::keyed("k", "text")).await.unwrap_err();
        assert!(error.is(reason), "{error}");
    }
    assert!(
        client
            .admin()
            .delete_records(SCHEMAS_TOPIC, 0, None)
            .await
            .is_err_and(|it| it.is(R::InvalidTopicName))
    );
    for (args, expected) in [
        (
            &["topic", "alter", SCHEMAS_TOPIC, "--config=cleanup.policy=delete"][..],
            "cannot be changed",
        ),
        (&["topic", "alter", SCHEMAS_TOPIC, "--partitions=2"], "partition count"),
        (&["topic", "delete", SCHEMAS_TOPIC], "protected"),
    ] {
        let error = format!("{:#}", cluster.ottla(args).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_backup_carries_the_registry_and_a_restore_reuses_no_id() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    let [early, late] = ["early", "late"].map(|it| dir.path().join(it).display().to_string());
    cluster.create_topic("t", 1, &[]).await?;
    client.producer().send_and_wait("t", ProducerRecord::value("from before validation")).await?;
    cluster.ottla(&["backup", "create", &early])?;
    let first = register(&client, "t", "a").await?;
    cluster.ottla(&["topic", "alter", "t", "--config=schema.value.validation=json"])?;
    cluster.ottla(&["backup", "create", &late, "--topic=t"])?;
    cluster.ottla(&["backup", "restore", &late, "--as=copy"])?;
    cluster.ottla(&["topic", "delete", "t", "--now"])?;
    cluster.ottla(&["backup", "restore", &late])?;
    assert_eq!(register(&client, "lost", "b").await?, first + 1);

    for (backup, has_registry) in [(&early, false), (&late, true)] {
        let (_dir, cluster, client) = start(1).await?;
        cluster.ottla(&["backup", "restore", backup, "--topic=t"])?;
        assert_eq!(client.offset_of("t", 0, StartPosition::End).await?, 1);
        assert_eq!(register(&client, "t", "a").await? == first, has_registry);
        assert!(register(&client, "new", "c").await?.abs_diff(first) > 1);
        cluster.ottla(&["topic", "delete", "t", "--now"])?;
        let error = cluster.ottla(&["backup", "restore", &late]).unwrap_err();
        assert!(format!("{error:#}").contains("another schema registry"), "{error:#}");
    }
    Ok(())
}

#[tokio::test]
async fn an_id_of_another_topic_is_decoded_only_in_its_copies() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    let body = json!({ "schema": "\"int\"" }).to_string();
    let response =
        client.admin().call_registry("POST", "/subjects/order-value/versions", &body).await?;
    let id: u32 = serde_json::from_value(response.body.parse::<Value>()?["id"].take())?;
    let value = [&[0][..], &id.to_be_bytes(), &[0x0e]].concat();
    for (topic, origin, is_decoded) in [
        ("order", None, true),
        ("east.order-dead", None, true),
        ("failed", Some("order"), true),
        ("borders", None, false),
    ] {
        cluster.create_topic(topic, 1, &[]).await?;
        let record =
            origin.into_iter().fold(ProducerRecord::value(value.clone()), |record, origin| {
                record.with_header(ottla_proto::headers::failure::TOPIC, origin)
            });
        client.producer().send_and_wait(topic, record).await?;
        let output = succeeded(ottla(&cluster, &["consume", topic, "--until=end"], b"")?)?;
        assert_eq!(output == b"7\n", is_decoded, "{topic}");
    }
    Ok(())
}
