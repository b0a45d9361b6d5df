//! Plans the changes of a user and its ACLs.

use super::file::{User, rules};
use crate::core::node::Location;
use crate::core::plan::{Change, Declared, Phase, Plan, Step};
use crate::core::state::State;
use anyhow::Result;
use ottla_access::{
    ANYBODY, Access, Acl, MAX_ACLS_AT_ONCE, Operation, Permission, Resource, ResourceKind,
};
use ottla_client::UserChange;
use ottla_metadata::access_wire::acl_to_wire;
use ottla_metadata::controller::{MAX_ACLS, MAX_USERS};
use std::collections::BTreeSet;

/// A deleted user's denials stay, because a certificate or token can have the same name.
fn acls_after(state: &State, name: &str, user: Option<&User>) -> BTreeSet<Acl> {
    let denials =
        state.acls.get(name).into_iter().flatten().filter(|it| it.permission == Permission::Deny);
    user.map_or_else(|| denials.cloned().collect(), |it| it.acls.clone())
}

pub(in crate::core) fn plan(
    plan: &mut Plan,
    state: &State,
    name: &str,
    at: &Location,
    new: Option<&User>,
) -> Result<()> {
    let (old, before, after) = (
        state.users.get(name),
        state.acls.get(name).cloned().unwrap_or_default(),
        acls_after(state, name, new),
    );
    let mut change =
        Change::new("user", name, at, old.is_some() || !before.is_empty(), new.is_some());
    change.require_on_cluster(Operation::Alter);
    let is_caller = name == state.caller.user;
    let step = match new {
        Some(new) => alter_account(plan, &mut change, state, new)?,
        None => old.map(|_| Step::DeleteUser),
    };
    let was_superuser = old.is_some_and(|it| it.superuser);
    let phase = match (is_caller, was_superuser) {
        (true, _) => Phase::Caller,
        (false, true) => Phase::Superusers,
        (false, false) => Phase::Users,
    };
    change.steps.extend(step.map(|it| (phase, it)));

    let deny = if is_caller || name == ANYBODY { Phase::DenyCaller } else { Phase::Deny };
    for (acls, adds, phases) in [
        (&before - &after, false, [Phase::Revoke, Phase::RemoveDenials]),
        (&after - &before, true, [Phase::Grant, deny]),
    ] {
        for (key, rows) in rules(acls.iter()) {
            rows.iter().for_each(|it| {
                change.field(key, (!adds).then(|| it.to_string()), adds.then(|| it.to_string()))
            });
        }
        for (permission, phase) in [Permission::Allow, Permission::Deny].into_iter().zip(phases) {
            for chunk in Vec::from_iter(
                acls.iter().filter(|it| it.permission == permission).map(acl_to_wire),
            )
            .chunks(MAX_ACLS_AT_ONCE)
            {
                let (add, remove) =
                    if adds { (chunk.to_vec(), Vec::new()) } else { (Vec::new(), chunk.to_vec()) };
                change.steps.push((phase, Step::AlterAcls { add, remove }));
            }
        }
    }
    plan.add(change);
    Ok(())
}

fn alter_account(
    plan: &mut Plan,
    change: &mut Change,
    state: &State,
    new: &User,
) -> Result<Option<Step>> {
    let (old, mut request) = (state.users.get(&change.name), UserChange::default());
    if let Some(secret) = &new.password {
        let has_password = old.is_some_and(|it| !it.credentials.is_empty());
        plan.check_secret(secret, has_password)?;
        // Setting the same password again would end the user's sessions.
        request.password =
            secret.text.clone().filter(|text| match state.password_hashes.get(&change.name) {
                _ if !has_password => true,
                Some(stored) => !stored
                    .credentials
                    .iter()
                    .all(|(mechanism, it)| it.is_password(*mechanism, text.as_bytes())),
                None => {
                    plan.warn(
                        &secret.at.error("a password is compared only with Alter on the cluster"),
                    );
                    false
                }
            });
        if request.password.is_some() {
            change.secret("password", has_password, true);
        }
    }
    if new.is_superuser != old.is_some_and(|it| it.superuser) {
        change.field(
            "superuser",
            old.map(|it| it.superuser.to_string()),
            Some(new.is_superuser.to_string()),
        );
        request.superuser = Some(new.is_superuser);
    }
    Ok((!change.fields.is_empty()).then_some(Step::AlterUser(request)))
}

/// Additions precede removals, so these make no room within a run.
pub(in crate::core) fn check_limits(plan: &Plan, state: &State) -> Result<()> {
    let (mut users, mut acls) = (state.users.len(), state.acls.values().map(BTreeSet::len).sum());
    for change in &plan.changes {
        for (_, step) in &change.steps {
            let (count, added, limit, what) = match step {
                Step::AlterAcls { add, .. } if !add.is_empty() => {
                    (&mut acls, add.len(), MAX_ACLS, "ACLs")
                }
                Step::AlterUser(_) if !state.users.contains_key(&change.name) => {
                    (&mut users, 1, MAX_USERS, "users")
                }
                _ => continue,
            };
            *count += added;
            if *count > limit {
                return Err(change.error(format_args!(
                    "a cluster can have {limit} {what}: first remove others, in a separate run"
                )));
            }
        }
    }
    Ok(())
}

/// The superusers and the ACLs on the cluster, after these declarations.
fn cluster_access(state: &State, declared: &Declared<User>) -> Access {
    let mut access = Access::default();
    for name in
        BTreeSet::from_iter(state.users.keys().chain(state.acls.keys()).chain(declared.keys()))
    {
        let (superuser, acls) = match declared.get(name) {
            Some((_, user)) => (
                user.as_ref().is_some_and(|it| it.is_superuser),
                acls_after(state, name, user.as_ref()),
            ),
            None => (
                state.users.get(name).is_some_and(|it| it.superuser),
                state.acls.get(name).cloned().unwrap_or_default(),
            ),
        };
        access.set_user(name, Some(ottla_access::User { superuser, ..Default::default() }));
        acls.into_iter()
            .filter(|it| it.kind == ResourceKind::Cluster)
            .for_each(|it| _ = access.add(it));
    }
    access
}

pub(in crate::core) fn check_lockout(state: &State, declared: &Declared<User>) -> Result<()> {
    let (caller, [before, after]) =
        (&state.caller, [&Declared::new(), declared].map(|it| cluster_access(state, it)));
    let administers = |access: &Access, user: &str, host: &str| {
        [Operation::Alter, Operation::Describe]
            .into_iter()
            .all(|it| access.rights(user, host, Resource::CLUSTER).has(it))
    };
    let administrator = |access: &Access| {
        // The first address of a range stands for all of them.
        let granted = access
            .acls()
            .iter()
            .map(|it| (&it.user, it.host.split('/').next().unwrap_or_default()));
        access
            .users()
            .keys()
            .map(|it| (it, ""))
            .chain(granted)
            .find(|it| administers(access, it.0, it.1))
            .map(|it| it.0.clone())
    };
    let superuser =
        |access: &Access| access.users().iter().find(|it| it.1.superuser).map(|it| it.0.clone());
    let (user, problem) =
        if caller.has_password && declared.get(&caller.user).is_some_and(|it| it.1.is_none()) {
            (caller.user.clone(), "your own login would be deleted")
        } else if !caller.is_node
            && administers(&before, &caller.user, &caller.host)
            && !administers(&after, &caller.user, &caller.host)
        {
            (caller.user.clone(), "you would lose Alter or Describe on the cluster")
        } else if let (Some(last), None) = (administrator(&before), administrator(&after)) {
            (last, "no administrator would remain")
        } else if let (Some(last), None) = (superuser(&before), superuser(&after)) {
            (last, "no superuser would remain")
        } else {
            return Ok(());
        };
    let cause = declared.get(&user).or(declared.get(ANYBODY));
    cause.map_or(Ok(()), |(at, _)| {
        Err(at.error(format_args!("this would lock out `{user}`: {problem}")))
    })
}
