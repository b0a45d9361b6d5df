//! `MirrorService`.

use crate::service::service;
use ottla_proto::v1;

service! {
    v1::mirror_service_server::MirrorService;
    [
        create_mirror(v1::CreateMirrorRequest) -> v1::CreateMirrorResponse;
        alter_mirror(v1::AlterMirrorRequest) -> v1::AlterMirrorResponse;
        describe_mirrors(v1::DescribeMirrorsRequest) -> v1::DescribeMirrorsResponse;
        promote_mirror(v1::PromoteMirrorRequest) -> v1::PromoteMirrorResponse;
        delete_mirror(v1::DeleteMirrorRequest) -> v1::DeleteMirrorResponse;
        verify_mirror(v1::VerifyMirrorRequest) -> v1::VerifyMirrorResponse;
        roll_back_mirror(v1::RollBackMirrorRequest) -> v1::RollBackMirrorResponse;
    ]
}
