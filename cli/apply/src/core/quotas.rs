//! The section `quotas`.

use super::node::Node;
use super::plan::{Change, Declared, Phase, Plan, Step, differences};
use super::state::{Options, State};
use super::writer::{Writer, scalar};
use anyhow::Result;
use ottla_access::Operation;
use ottla_metadata::records::{ClientQuotas, Quota};
use std::collections::BTreeMap;

pub(crate) type Rates = BTreeMap<String, u64>;

fn set(all: &mut ClientQuotas, id: &str, rates: &Rates) {
    Quota::ALL.into_iter().for_each(|it| all.set(id, it, rates.get(it.as_str()).copied()));
}

fn shown(rates: &Rates) -> Options {
    rates
        .iter()
        .map(|(name, rate)| {
            (
                name.clone(),
                if name.contains("byte") { ottla_input::size(*rate) } else { rate.to_string() },
            )
        })
        .collect()
}

pub(super) fn parse(node: &Node) -> Result<Rates> {
    node.check_keys(&[&Quota::ALL.map(Quota::as_str)[..], &["absent"]].concat())?;
    let (mut rates, mut all) = (Rates::new(), ClientQuotas::default());
    for (quota, value) in Quota::ALL.into_iter().filter_map(|it| Some((it, node.get(it.as_str())?)))
    {
        let (rate, expected) = match quota {
            Quota::Requests => (value.text()?.parse().ok(), "a whole number"),
            _ => (
                ottla_input::bytes(value.text()?.trim_end_matches("/s")),
                "a size of at least 1KiB, or 0 for no limit",
            ),
        };
        rates.insert(
            value.key.clone(),
            rate.filter(|it| *it == 0 || *it >= quota.least())
                .ok_or_else(|| value.expected(expected))?,
        );
    }
    set(&mut all, &node.key, &rates);
    match ClientQuotas::try_from(all.to_string()) == Ok(all) {
        true => Ok(rates),
        false => Err(node
            .expected("a client id, user:NAME or user:NAME/client:ID, in ASCII and without %2C")),
    }
}

pub(super) fn plan(plan: &mut Plan, state: &State, declared: &Declared<Rates>) -> Result<()> {
    let (mut all, none) = (ClientQuotas::default(), Rates::new());
    state.quotas.iter().for_each(|(id, rates)| set(&mut all, id, rates));
    for (id, (at, new)) in declared {
        let [old, new] = [state.quotas.get(id), new.as_ref()].map(|it| it.unwrap_or(&none));
        if old == new {
            continue;
        }
        let mut change = Change::new("quota", id, at, !old.is_empty(), !new.is_empty());
        if id.to_lowercase().starts_with("user")
            && id.contains(':')
            && !id.starts_with(ClientQuotas::USER)
        {
            plan.warn(&change.error("this name is a client id; for a user, write user:NAME"));
        }
        set(&mut all, id, new);
        if all.to_string().len() > ClientQuotas::MAX_BYTES {
            return Err(change.error(format_args!(
                "all quotas together would exceed {} bytes",
                ClientQuotas::MAX_BYTES
            )));
        }
        change.fields.extend(differences(&shown(old), &shown(new)));
        change.require_on_cluster(Operation::AlterConfigs);
        change.steps.push((Phase::Quotas, Step::SetQuota(new.clone())));
        plan.add(change);
    }
    Ok(())
}

pub(super) fn export(writer: &mut Writer<'_>, state: &State) {
    for (id, rates) in &state.quotas {
        writer.add(
            "quotas",
            id,
            shown(rates).iter().map(|(name, it)| (name, scalar(it))).collect(),
        );
    }
}
