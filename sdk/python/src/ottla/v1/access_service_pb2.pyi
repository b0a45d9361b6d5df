# mypy: ignore-errors
from ottla.v1 import types_pb2 as _types_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from typing import ClassVar as _ClassVar, Iterable as _Iterable, Mapping as _Mapping, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class ScramMechanism(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCRAM_MECHANISM_UNSPECIFIED: _ClassVar[ScramMechanism]
    SCRAM_MECHANISM_SHA_256: _ClassVar[ScramMechanism]
    SCRAM_MECHANISM_SHA_512: _ClassVar[ScramMechanism]

class UserExpectation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    USER_EXPECTATION_UNSPECIFIED: _ClassVar[UserExpectation]
    USER_EXPECTATION_NEW: _ClassVar[UserExpectation]
    USER_EXPECTATION_KNOWN: _ClassVar[UserExpectation]

class ResourceKind(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    RESOURCE_KIND_UNSPECIFIED: _ClassVar[ResourceKind]
    RESOURCE_KIND_TOPIC: _ClassVar[ResourceKind]
    RESOURCE_KIND_GROUP: _ClassVar[ResourceKind]
    RESOURCE_KIND_CLUSTER: _ClassVar[ResourceKind]
    RESOURCE_KIND_TRANSACTIONAL_ID: _ClassVar[ResourceKind]

class AclPattern(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACL_PATTERN_UNSPECIFIED: _ClassVar[AclPattern]
    ACL_PATTERN_LITERAL: _ClassVar[AclPattern]
    ACL_PATTERN_PREFIXED: _ClassVar[AclPattern]

class AclOperation(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACL_OPERATION_UNSPECIFIED: _ClassVar[AclOperation]
    ACL_OPERATION_ALL: _ClassVar[AclOperation]
    ACL_OPERATION_READ: _ClassVar[AclOperation]
    ACL_OPERATION_WRITE: _ClassVar[AclOperation]
    ACL_OPERATION_CREATE: _ClassVar[AclOperation]
    ACL_OPERATION_DELETE: _ClassVar[AclOperation]
    ACL_OPERATION_ALTER: _ClassVar[AclOperation]
    ACL_OPERATION_DESCRIBE: _ClassVar[AclOperation]
    ACL_OPERATION_CLUSTER_ACTION: _ClassVar[AclOperation]
    ACL_OPERATION_DESCRIBE_CONFIGS: _ClassVar[AclOperation]
    ACL_OPERATION_ALTER_CONFIGS: _ClassVar[AclOperation]
    ACL_OPERATION_IDEMPOTENT_WRITE: _ClassVar[AclOperation]

class AclPermission(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    ACL_PERMISSION_UNSPECIFIED: _ClassVar[AclPermission]
    ACL_PERMISSION_DENY: _ClassVar[AclPermission]
    ACL_PERMISSION_ALLOW: _ClassVar[AclPermission]
SCRAM_MECHANISM_UNSPECIFIED: ScramMechanism
SCRAM_MECHANISM_SHA_256: ScramMechanism
SCRAM_MECHANISM_SHA_512: ScramMechanism
USER_EXPECTATION_UNSPECIFIED: UserExpectation
USER_EXPECTATION_NEW: UserExpectation
USER_EXPECTATION_KNOWN: UserExpectation
RESOURCE_KIND_UNSPECIFIED: ResourceKind
RESOURCE_KIND_TOPIC: ResourceKind
RESOURCE_KIND_GROUP: ResourceKind
RESOURCE_KIND_CLUSTER: ResourceKind
RESOURCE_KIND_TRANSACTIONAL_ID: ResourceKind
ACL_PATTERN_UNSPECIFIED: AclPattern
ACL_PATTERN_LITERAL: AclPattern
ACL_PATTERN_PREFIXED: AclPattern
ACL_OPERATION_UNSPECIFIED: AclOperation
ACL_OPERATION_ALL: AclOperation
ACL_OPERATION_READ: AclOperation
ACL_OPERATION_WRITE: AclOperation
ACL_OPERATION_CREATE: AclOperation
ACL_OPERATION_DELETE: AclOperation
ACL_OPERATION_ALTER: AclOperation
ACL_OPERATION_DESCRIBE: AclOperation
ACL_OPERATION_CLUSTER_ACTION: AclOperation
ACL_OPERATION_DESCRIBE_CONFIGS: AclOperation
ACL_OPERATION_ALTER_CONFIGS: AclOperation
ACL_OPERATION_IDEMPOTENT_WRITE: AclOperation
ACL_PERMISSION_UNSPECIFIED: AclPermission
ACL_PERMISSION_DENY: AclPermission
ACL_PERMISSION_ALLOW: AclPermission

class ScramPassword(_message.Message):
    __slots__ = ("mechanism", "iterations", "salt", "salted_password")
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    SALT_FIELD_NUMBER: _ClassVar[int]
    SALTED_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    mechanism: ScramMechanism
    iterations: int
    salt: bytes
    salted_password: bytes
    def __init__(self, mechanism: _Optional[_Union[ScramMechanism, str]] = ..., iterations: _Optional[int] = ..., salt: _Optional[bytes] = ..., salted_password: _Optional[bytes] = ...) -> None: ...

class AlterUserRequest(_message.Message):
    __slots__ = ("name", "expected", "passwords", "forget", "superuser", "request_id")
    NAME_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_FIELD_NUMBER: _ClassVar[int]
    PASSWORDS_FIELD_NUMBER: _ClassVar[int]
    FORGET_FIELD_NUMBER: _ClassVar[int]
    SUPERUSER_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    name: str
    expected: UserExpectation
    passwords: _containers.RepeatedCompositeFieldContainer[ScramPassword]
    forget: _containers.RepeatedScalarFieldContainer[ScramMechanism]
    superuser: bool
    request_id: bytes
    def __init__(self, name: _Optional[str] = ..., expected: _Optional[_Union[UserExpectation, str]] = ..., passwords: _Optional[_Iterable[_Union[ScramPassword, _Mapping]]] = ..., forget: _Optional[_Iterable[_Union[ScramMechanism, str]]] = ..., superuser: bool = ..., request_id: _Optional[bytes] = ...) -> None: ...

class AlterUserResponse(_message.Message):
    __slots__ = ("header", "user")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    user: User
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., user: _Optional[_Union[User, _Mapping]] = ...) -> None: ...

class User(_message.Message):
    __slots__ = ("name", "superuser", "credentials")
    NAME_FIELD_NUMBER: _ClassVar[int]
    SUPERUSER_FIELD_NUMBER: _ClassVar[int]
    CREDENTIALS_FIELD_NUMBER: _ClassVar[int]
    name: str
    superuser: bool
    credentials: _containers.RepeatedCompositeFieldContainer[ScramCredential]
    def __init__(self, name: _Optional[str] = ..., superuser: bool = ..., credentials: _Optional[_Iterable[_Union[ScramCredential, _Mapping]]] = ...) -> None: ...

class ScramCredential(_message.Message):
    __slots__ = ("mechanism", "iterations")
    MECHANISM_FIELD_NUMBER: _ClassVar[int]
    ITERATIONS_FIELD_NUMBER: _ClassVar[int]
    mechanism: ScramMechanism
    iterations: int
    def __init__(self, mechanism: _Optional[_Union[ScramMechanism, str]] = ..., iterations: _Optional[int] = ...) -> None: ...

class DeleteUserRequest(_message.Message):
    __slots__ = ("name", "request_id", "keep_acls")
    NAME_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    KEEP_ACLS_FIELD_NUMBER: _ClassVar[int]
    name: str
    request_id: bytes
    keep_acls: bool
    def __init__(self, name: _Optional[str] = ..., request_id: _Optional[bytes] = ..., keep_acls: bool = ...) -> None: ...

class DeleteUserResponse(_message.Message):
    __slots__ = ("header", "removed_acls")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    REMOVED_ACLS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    removed_acls: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., removed_acls: _Optional[int] = ...) -> None: ...

class ListUsersRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListUsersResponse(_message.Message):
    __slots__ = ("header", "users")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    USERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    users: _containers.RepeatedCompositeFieldContainer[User]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., users: _Optional[_Iterable[_Union[User, _Mapping]]] = ...) -> None: ...

class Acl(_message.Message):
    __slots__ = ("kind", "name", "pattern", "user", "host", "operation", "permission")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PATTERN_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    PERMISSION_FIELD_NUMBER: _ClassVar[int]
    kind: ResourceKind
    name: str
    pattern: AclPattern
    user: str
    host: str
    operation: AclOperation
    permission: AclPermission
    def __init__(self, kind: _Optional[_Union[ResourceKind, str]] = ..., name: _Optional[str] = ..., pattern: _Optional[_Union[AclPattern, str]] = ..., user: _Optional[str] = ..., host: _Optional[str] = ..., operation: _Optional[_Union[AclOperation, str]] = ..., permission: _Optional[_Union[AclPermission, str]] = ...) -> None: ...

class AlterAclsRequest(_message.Message):
    __slots__ = ("add", "remove", "request_id")
    ADD_FIELD_NUMBER: _ClassVar[int]
    REMOVE_FIELD_NUMBER: _ClassVar[int]
    REQUEST_ID_FIELD_NUMBER: _ClassVar[int]
    add: _containers.RepeatedCompositeFieldContainer[Acl]
    remove: _containers.RepeatedCompositeFieldContainer[Acl]
    request_id: bytes
    def __init__(self, add: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ..., remove: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ..., request_id: _Optional[bytes] = ...) -> None: ...

class AlterAclsResponse(_message.Message):
    __slots__ = ("header", "added", "removed")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ADDED_FIELD_NUMBER: _ClassVar[int]
    REMOVED_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    added: int
    removed: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., added: _Optional[int] = ..., removed: _Optional[int] = ...) -> None: ...

class ListAclsRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ListAclsResponse(_message.Message):
    __slots__ = ("header", "acls")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ACLS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    acls: _containers.RepeatedCompositeFieldContainer[Acl]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., acls: _Optional[_Iterable[_Union[Acl, _Mapping]]] = ...) -> None: ...

class CheckAccessRequest(_message.Message):
    __slots__ = ("user", "host", "operation", "kind", "name")
    USER_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    OPERATION_FIELD_NUMBER: _ClassVar[int]
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    user: str
    host: str
    operation: AclOperation
    kind: ResourceKind
    name: str
    def __init__(self, user: _Optional[str] = ..., host: _Optional[str] = ..., operation: _Optional[_Union[AclOperation, str]] = ..., kind: _Optional[_Union[ResourceKind, str]] = ..., name: _Optional[str] = ...) -> None: ...

class CheckAccessResponse(_message.Message):
    __slots__ = ("header", "allowed", "because", "acl")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_FIELD_NUMBER: _ClassVar[int]
    BECAUSE_FIELD_NUMBER: _ClassVar[int]
    ACL_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    allowed: bool
    because: str
    acl: Acl
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., allowed: bool = ..., because: _Optional[str] = ..., acl: _Optional[_Union[Acl, _Mapping]] = ...) -> None: ...

class ExportAccessRequest(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class ExportAccessResponse(_message.Message):
    __slots__ = ("header", "entries")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    entries: _containers.RepeatedScalarFieldContainer[bytes]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., entries: _Optional[_Iterable[bytes]] = ...) -> None: ...

class ImportAccessRequest(_message.Message):
    __slots__ = ("entries", "validate_only")
    ENTRIES_FIELD_NUMBER: _ClassVar[int]
    VALIDATE_ONLY_FIELD_NUMBER: _ClassVar[int]
    entries: _containers.RepeatedScalarFieldContainer[bytes]
    validate_only: bool
    def __init__(self, entries: _Optional[_Iterable[bytes]] = ..., validate_only: bool = ...) -> None: ...

class ImportAccessResponse(_message.Message):
    __slots__ = ("header", "kept_users")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    KEPT_USERS_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    kept_users: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., kept_users: _Optional[_Iterable[str]] = ...) -> None: ...

class DescribeCallerRequest(_message.Message):
    __slots__ = ("resources",)
    RESOURCES_FIELD_NUMBER: _ClassVar[int]
    resources: _containers.RepeatedCompositeFieldContainer[AclResource]
    def __init__(self, resources: _Optional[_Iterable[_Union[AclResource, _Mapping]]] = ...) -> None: ...

class AclResource(_message.Message):
    __slots__ = ("kind", "name")
    KIND_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    kind: ResourceKind
    name: str
    def __init__(self, kind: _Optional[_Union[ResourceKind, str]] = ..., name: _Optional[str] = ...) -> None: ...

class DescribeCallerResponse(_message.Message):
    __slots__ = ("header", "user", "host", "is_node", "has_password", "rights", "feature_level")
    HEADER_FIELD_NUMBER: _ClassVar[int]
    USER_FIELD_NUMBER: _ClassVar[int]
    HOST_FIELD_NUMBER: _ClassVar[int]
    IS_NODE_FIELD_NUMBER: _ClassVar[int]
    HAS_PASSWORD_FIELD_NUMBER: _ClassVar[int]
    RIGHTS_FIELD_NUMBER: _ClassVar[int]
    FEATURE_LEVEL_FIELD_NUMBER: _ClassVar[int]
    header: _types_pb2.ResponseHeader
    user: str
    host: str
    is_node: bool
    has_password: bool
    rights: _containers.RepeatedScalarFieldContainer[int]
    feature_level: int
    def __init__(self, header: _Optional[_Union[_types_pb2.ResponseHeader, _Mapping]] = ..., user: _Optional[str] = ..., host: _Optional[str] = ..., is_node: bool = ..., has_password: bool = ..., rights: _Optional[_Iterable[int]] = ..., feature_level: _Optional[int] = ...) -> None: ...
