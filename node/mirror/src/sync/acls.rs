//! Follows the source's ACLs.

use crate::Result;
use crate::core::acls::{plan, translate};
use crate::link::Link;
use crate::source::{Source, unavailable};
use ottla_access::{Acl, MAX_ACLS_AT_ONCE};
use ottla_metadata::access_wire::acl_to_wire;
use ottla_metadata::controller::MirrorAction;
use ottla_proto::v1;
use std::time::Duration;
use tokio::time::Instant;

const ALTER_TIMEOUT: Duration = Duration::from_secs(10);

/// Grants that cannot be expressed are no problem here: the check of a new mirror lists them.
pub(super) async fn sync(link: &Link, source: &mut Source, problems: &mut Vec<String>) {
    problems.extend(follow(link, source).await.err().map(|error| error.message));
}

async fn follow(link: &Link, source: &mut Source) -> Result<()> {
    let acls = translate(&source.acls().await?).map_err(unavailable)?.acls;
    let image = link.node.metadata.image();
    let before = &image.mirrors.link(&link.name)?.copied_acls;
    let plan = plan(&acls, image.access.acls().iter().map(|acl| &**acl), before);
    // Recorded first, so that an interrupted change leaves no ACL that the mirror does not know.
    let during = before | &plan.copied;
    if during != *before {
        link.change(MirrorAction::CopiedAcls(during.clone())).await?;
    }
    for acl in &plan.remove {
        tracing::info!(mirror = link.name, %acl, "removing an ACL that the source does not have");
    }
    let wire = |acls: &[Acl]| acls.iter().map(acl_to_wire).collect::<Vec<_>>();
    let additions = plan.add.chunks(MAX_ACLS_AT_ONCE).map(|acls| (wire(acls), Vec::new()));
    let removals = plan.remove.chunks(MAX_ACLS_AT_ONCE).map(|acls| (Vec::new(), wire(acls)));
    for (add, remove) in additions.chain(removals).collect::<Vec<_>>() {
        let (added, removed) = (add.len(), remove.len());
        let request = v1::AlterAclsRequest { add, remove, ..Default::default() };
        Box::pin(link.node.metadata.administer(request, Instant::now() + ALTER_TIMEOUT)).await?;
        tracing::info!(mirror = link.name, added, removed, "copied changes of the source's ACLs");
    }
    if during != plan.copied {
        link.change(MirrorAction::CopiedAcls(plan.copied)).await?;
    }
    Ok(())
}
