//! Schemas of the few types of Kubernetes that our objects embed.
//!
//! The library has schemas for all of its types or for none, and all of them take minutes to compile.

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use std::borrow::Cow;

/// A quantity of Kubernetes, such as `250m` or `1Gi`.
const QUANTITY: &str = r"^[0-9]+(\.[0-9]+)?([mkMGTPE]|[KMGTPE]i)?$";

/// Declares a type that stands for a schema in `#[schemars(with = …)]`.
macro_rules! declare_schema {
    ($name:ident, $schema:tt) => {
        pub(super) enum $name {}

        impl JsonSchema for $name {
            fn schema_name() -> Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut SchemaGenerator) -> Schema {
                json_schema!($schema)
            }
        }
    };
}

declare_schema!(TimeSchema, { "type": "string", "format": "date-time" });

declare_schema!(ConditionSchema, {
    "description": "One aspect of the object's state.",
    "type": "object",
    "required": ["lastTransitionTime", "message", "reason", "status", "type"],
    "properties": {
        "lastTransitionTime": { "description": "When the status last changed.", "type": "string", "format": "date-time" },
        "message": { "description": "The details, for people. It may be empty.", "type": "string" },
        "observedGeneration": {
            "description": "The generation of the object that this condition describes.", "type": "integer", "format": "int64",
        },
        "reason": { "description": "The cause of the status, as one word for programs.", "type": "string" },
        "status": { "description": "`True`, `False` or `Unknown`.", "type": "string" },
        "type": { "description": "The name of the condition.", "type": "string" },
    },
});

declare_schema!(TolerationSchema, {
    "description": "A toleration, as in the spec of a pod.",
    "type": "object",
    "properties": {
        "effect": { "description": "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all of them.", "type": "string" },
        "key": { "description": "The key of the taint. Default: all keys, which needs the operator `Exists`.", "type": "string" },
        "operator": { "description": "`Equal` for one value, `Exists` for any. Default: `Equal`.", "type": "string" },
        "tolerationSeconds": {
            "description": "How long a `NoExecute` taint is tolerated. Default: for ever.", "type": "integer", "format": "int64",
        },
        "value": { "description": "The value of the taint, for the operator `Equal`.", "type": "string" },
    },
});

// Claims of devices are left out: they are of no use here, and older servers do not know them.
declare_schema!(ResourcesSchema, {
    "type": "object",
    "properties": {
        "limits": describe_amounts("The most that a pod may use of each resource."),
        "requests": describe_amounts("What is reserved for a pod of each resource. Default: its limit."),
    },
});

fn describe_amounts(description: &str) -> Schema {
    json_schema!({
        "description": description,
        "type": "object",
        "additionalProperties": {
            "description": "An amount, in quotes: `\"1\"`, `250m`, `512Mi`.", "type": "string", "pattern": QUANTITY,
        },
    })
}
