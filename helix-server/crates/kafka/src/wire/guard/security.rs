//! Schemas of requests about ACLs, quotas and credentials.

use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_client_quotas_response;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::describe_user_scram_credentials_response::DescribeUserScramCredentialsResult;

use super::schema::{Field, Kind, Schema, answered_array, array, blob, boolean, int8, int32, text};

pub const SASL_HANDSHAKE: Schema = Schema::new("SaslHandshakeRequest", &[text("mechanism")]);

pub const SASL_AUTHENTICATE: Schema = Schema::new("SaslAuthenticateRequest", &[blob("auth_bytes")]);

/// The filter of DescribeAcls and DeleteAcls.
const ACL_FILTER: &[Field] = &[
    int8("resource_type_filter"),
    text("resource_name_filter").nullable(),
    int8("pattern_type_filter"),
    text("principal_filter").nullable(),
    text("host_filter").nullable(),
    int8("operation"),
    int8("permission_type"),
];

pub const DESCRIBE_ACLS: Schema = Schema::new("DescribeAclsRequest", ACL_FILTER);

pub const CREATE_ACLS: Schema = Schema::new(
    "CreateAclsRequest",
    &[answered_array::<AclCreation, AclCreationResult>("creations", &Kind::Struct(&ACL_CREATION))],
);

const ACL_CREATION: Schema = Schema::new(
    "AclCreation",
    &[
        int8("resource_type"),
        text("resource_name"),
        int8("resource_pattern_type"),
        text("principal"),
        text("host"),
        int8("operation"),
        int8("permission_type"),
    ],
);

pub const DELETE_ACLS: Schema = Schema::new(
    "DeleteAclsRequest",
    &[answered_array::<DeleteAclsFilter, DeleteAclsFilterResult>(
        "filters",
        &Kind::Struct(&DELETE_ACLS_FILTER),
    )],
);

const DELETE_ACLS_FILTER: Schema = Schema::new("DeleteAclsFilter", ACL_FILTER);

pub const DESCRIBE_CLIENT_QUOTAS: Schema = Schema::new(
    "DescribeClientQuotasRequest",
    &[array::<ComponentData>("components", &Kind::Struct(&QUOTA_COMPONENT)), boolean("strict")],
);

const QUOTA_COMPONENT: Schema =
    Schema::new("ComponentData", &[text("entity_type"), int8("match_type"), text("match").nullable()]);

pub const ALTER_CLIENT_QUOTAS: Schema = Schema::new(
    "AlterClientQuotasRequest",
    &[
        answered_array::<EntryData, alter_client_quotas_response::EntryData>(
            "entries",
            &Kind::Struct(&QUOTA_ENTRY),
        ),
        boolean("validate_only"),
    ],
);

const QUOTA_ENTRY: Schema = Schema::new(
    "EntryData",
    &[
        answered_array::<EntityData, alter_client_quotas_response::EntityData>(
            "entity",
            &Kind::Struct(&QUOTA_ENTITY),
        ),
        array::<OpData>("ops", &Kind::Struct(&QUOTA_OPERATION)),
    ],
);

const QUOTA_ENTITY: Schema =
    Schema::new("EntityData", &[text("entity_type"), text("entity_name").nullable()]);

const QUOTA_OPERATION: Schema =
    Schema::new("OpData", &[text("key"), Field::new("value", Kind::Fixed(8)), boolean("remove")]);

pub const DESCRIBE_USER_SCRAM_CREDENTIALS: Schema = Schema::new(
    "DescribeUserScramCredentialsRequest",
    &[answered_array::<UserName, DescribeUserScramCredentialsResult>("users", &Kind::Struct(&USER_NAME))
        .nullable()],
);

const USER_NAME: Schema = Schema::new("UserName", &[text("name")]);

pub const ALTER_USER_SCRAM_CREDENTIALS: Schema = Schema::new(
    "AlterUserScramCredentialsRequest",
    &[
        answered_array::<ScramCredentialDeletion, AlterUserScramCredentialsResult>(
            "deletions",
            &Kind::Struct(&SCRAM_DELETION),
        ),
        answered_array::<ScramCredentialUpsertion, AlterUserScramCredentialsResult>(
            "upsertions",
            &Kind::Struct(&SCRAM_UPSERTION),
        ),
    ],
);

const SCRAM_DELETION: Schema = Schema::new("ScramCredentialDeletion", &[text("name"), int8("mechanism")]);

const SCRAM_UPSERTION: Schema = Schema::new(
    "ScramCredentialUpsertion",
    &[text("name"), int8("mechanism"), int32("iterations"), blob("salt"), blob("salted_password")],
);
