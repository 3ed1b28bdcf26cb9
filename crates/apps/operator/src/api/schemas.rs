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

declare_schema!(NumberSchema, { "type": "number" });

declare_schema!(ConditionSchema, {
    "description": "A condition of the object.",
    "type": "object",
    "required": ["lastTransitionTime", "message", "reason", "status", "type"],
    "properties": {
        "lastTransitionTime": { "description": "When the status last changed.", "type": "string", "format": "date-time" },
        "message": { "description": "Human-readable details. May be empty.", "type": "string" },
        "observedGeneration": {
            "description": "The object generation that this condition describes.", "type": "integer", "format": "int64",
        },
        "reason": { "description": "Machine-readable reason for the status.", "type": "string" },
        "status": { "description": "`True`, `False` or `Unknown`.", "type": "string" },
        "type": { "description": "Condition type.", "type": "string" },
    },
});

declare_schema!(TolerationSchema, {
    "description": "A pod toleration.",
    "type": "object",
    "properties": {
        "effect": { "description": "`NoSchedule`, `PreferNoSchedule` or `NoExecute`. Default: all effects.", "type": "string" },
        "key": { "description": "Taint key. Default: all keys, which requires operator `Exists`.", "type": "string" },
        "operator": { "description": "`Equal` for one value, `Exists` for any. Default: `Equal`.", "type": "string" },
        "tolerationSeconds": {
            "description": "How long a `NoExecute` taint is tolerated. Default: forever.", "type": "integer", "format": "int64",
        },
        "value": { "description": "Taint value, for operator `Equal`.", "type": "string" },
    },
});

declare_schema!(SelectorSchema, {
    "type": "object",
    "properties": {
        "matchLabels": {
            "description": "Labels that must all be present.",
            "type": "object",
            "additionalProperties": { "type": "string" },
        },
        "matchExpressions": {
            "description": "Requirements that must all hold.",
            "type": "array",
            "items": {
                "type": "object",
                "required": ["key", "operator"],
                "properties": {
                    "key": { "description": "Label key.", "type": "string" },
                    "operator": {
                        "description": "Comparison.", "type": "string", "enum": ["In", "NotIn", "Exists", "DoesNotExist"],
                    },
                    "values": { "description": "Label values.", "type": "array", "items": { "type": "string" } },
                },
            },
        },
    },
});

// Claims of devices are left out: they are of no use here, and older servers do not know them.
declare_schema!(ResourcesSchema, {
    "type": "object",
    "properties": {
        "limits": describe_amounts("Resource limits for each pod."),
        "requests": describe_amounts("Resource requests for each pod. Default: the limits."),
    },
});

fn describe_amounts(description: &str) -> Schema {
    json_schema!({
        "description": description,
        "type": "object",
        "additionalProperties": {
            "description": "A quantity, as a string: `\"1\"`, `250m`, `512Mi`.", "type": "string", "pattern": QUANTITY,
        },
    })
}
