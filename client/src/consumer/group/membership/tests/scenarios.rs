//! The scenarios of `sdk/conformance`, which all clients share.

use crate::consumer::group::membership::*;
use ottla_proto::TopicId;
use serde_json::{Value, json};

const SCENARIOS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/conformance/membership.json");

fn subscription(topic: &str) -> Subscription {
    Subscription { topics: vec![topic.to_owned()], pattern: None }
}

fn event(step: &Value) -> Option<Event> {
    let topic = TopicId(uuid::Uuid::from_u128(1));
    let partition = |index: &Value| Some(PartitionId { topic, index: index.as_u64()? as u32 });
    let partitions = |field: &str| -> Option<Partitions> {
        step[field].as_array()?.iter().map(partition).collect()
    };
    let backoff = step["backoff"].as_u64();
    Some(match (step["event"].as_str()?, step["reason"].as_str()) {
        ("time", _) => Event::Time,
        ("response", _) => Event::Told(Told {
            epoch: step["epoch"].as_u64()? as u32,
            interval: 1_000,
            session: 10_000,
            assigned: partitions("assigned"),
        }),
        ("no_response", _) => Event::Lost { wait: backoff? },
        ("rejected", Some("fenced")) => Event::Refused(Refused::PutOut, backoff?),
        ("rejected", Some("instance_in_use")) => Event::Refused(Refused::NameTaken, backoff?),
        ("rejected", Some("fatal")) => Event::Refused(Refused::ForGood, backoff?),
        ("released", _) => Event::Released(partitions("partitions")?),
        ("subscribe", _) => Event::Subscribe(subscription("refunds")),
        ("leave", _) => Event::Leave,
        ("absent", _) => Event::Absent,
        ("present", _) => Event::Present,
        _ => return None,
    })
}

fn to_json(effect: Effect, member: &Membership) -> Value {
    let indexes = |partitions: Partitions| Value::from_iter(partitions.iter().map(|it| it.index));
    match effect {
        Effect::Send(Beat { epoch, departure, held, subscription }) => {
            let fields = [
                ("epoch", Some(epoch.into())),
                ("owned", held.map(indexes)),
                ("subscription", subscription.map(|it| (it == member.subscription).into())),
                (
                    "leave",
                    departure.map(|it| ((it == Departure::Pause) == member.is_static).into()),
                ),
            ];
            let present = fields.into_iter().filter_map(|(name, value)| Some((name, value?)));
            json!({ "send": Value::from_iter(present) })
        }
        Effect::Start(partitions) => json!({ "start": indexes(partitions) }),
        Effect::Stop(partitions) => json!({ "stop": indexes(partitions) }),
        Effect::Lose(partitions) => json!({ "lose": indexes(partitions) }),
        Effect::Ended(End::Left) => json!({ "ended": "left" }),
        Effect::Ended(End::Refused) => json!({ "ended": "rejected" }),
    }
}

fn play(scenarios: &Value, name: &str, member: &mut Membership) {
    if let Some(earlier) = scenarios[name]["after"].as_str() {
        play(scenarios, earlier, member);
    }
    for step in scenarios[name]["steps"].as_array().expect("steps") {
        let effects =
            member.on(event(step).expect("an event"), step["at"].as_u64().expect("a time"));
        let effects = Value::from_iter(effects.into_iter().map(|it| to_json(it, member)));
        assert_eq!(effects, step["effects"], "{name}: {step}");
        for (field, found) in
            [("lease", json!(member.lease())), ("deadline", json!(member.next_deadline()))]
        {
            assert!(step.get(field).is_none_or(|it| *it == found), "{name}: {step}: {found}");
        }
    }
}

#[test]
fn the_shared_scenarios_pass() {
    let text = std::fs::read_to_string(SCENARIOS).expect("readable");
    let scenarios: Value = serde_json::from_str(&text).expect("JSON");
    for name in scenarios.as_object().expect("scenarios by name").keys() {
        for is_static in [false, true] {
            play(&scenarios, name, &mut Membership::new(subscription("orders"), is_static, 0));
        }
    }
}

#[test]
fn an_unchanged_subscription_is_not_sent() {
    let mut member = Membership::new(subscription("orders"), false, 0);
    member.on(Event::Time, 0);
    member.on(Event::Told(Told { epoch: 1, interval: 1_000, session: 10_000, assigned: None }), 1);
    assert_eq!(member.on(Event::Subscribe(subscription("orders")), 2), []);
}
