//! Describes `/v1/` and `/v2/` as OpenAPI 3.1, from the descriptors that the gateway uses too.
//! The texts are the comments of the .proto files.

use super::embedded_json;
use crate::{
    master::services::route::{ROUTES, Route},
    shared::serving::pages::{JSON, JSON_LINES},
};
use prost_reflect::{FileDescriptor, Kind, MessageDescriptor};
use serde_json::{Map, Value, json};
use std::sync::LazyLock;

pub(super) static DESCRIPTION: LazyLock<String> = LazyLock::new(|| {
    let mut schemas = Schemas::default();
    let mut paths = Map::new();
    for route in ROUTES.iter().filter(|route| route.etcd.is_none()) {
        paths.extend(
            route.json.iter().map(|path| (path.clone(), json!({ "post": schemas.operation(route) }))),
        );
    }
    paths.extend(super::data::paths(&reference("Error")));

    let text = json!({ "type": "string" });
    let reason = json!({ "type": "string", "description": "The RefusalCode, if the cluster has refused." });
    let fields = json!({ "code": { "type": "integer", "description": "Of gRPC." }, "message": text, "error": text, "reason": reason });
    schemas.0.insert(
        "Error".to_owned(),
        json!({ "type": "object", "properties": fields, "required": ["code", "message"] }),
    );

    let logins = json!({
        "password": { "type": "http", "scheme": "basic" },
        "token": { "type": "http", "scheme": "bearer", "description": "From /v3/auth/authenticate." },
        "certificate": { "type": "mutualTLS" },
    });
    let description =
        "A change without a request_id gets a new one, so it may be applied twice if it is sent twice.";
    json!({
        "openapi": "3.1.0",
        "info": { "title": "Quorate", "version": env!("CARGO_PKG_VERSION"), "description": description },
        "security": [{ "password": [] }, { "token": [] }, { "certificate": [] }],
        "paths": paths,
        "components": { "schemas": schemas.0, "securitySchemes": logins },
    })
    .to_string()
});

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}

/// Adds the comment at `path` in a .proto file to a schema, as its description.
fn described(mut schema: Value, file: &FileDescriptor, path: &[i32]) -> Value {
    let mut places = file.file_descriptor_proto().source_code_info.iter().flat_map(|info| &info.location);
    if let Some(comment) =
        places.find(|place| place.path == path).and_then(|place| place.leading_comments.as_ref())
    {
        schema["description"] = comment.split_whitespace().collect::<Vec<_>>().join(" ").into();
    }
    schema
}

#[derive(Default)]
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(&mut self, Route { method, grows, .. }: &Route) -> Value {
        let request = self.message(&method.input());
        let reply = self.message(&method.output());
        let error = reference("Error");
        let done = if method.is_server_streaming() {
            let line = json!({ "type": "object", "properties": { "result": reply, "error": error } });
            json!({ "description": "A line for each message.", "content": { JSON_LINES: { "schema": line } } })
        } else {
            json!({ "description": "Done.", "content": { JSON: { "schema": reply } } })
        };

        let failed =
            |description| json!({ "description": description, "content": { JSON: { "schema": error } } });
        // Both packages have a service `Jobs`, and generated clients name their methods by these ids.
        let service = format!("{}{}", method.parent_service().name(), if *grows { "V2" } else { "" });
        let mut operation = json!({
            "operationId": format!("{service}_{}", method.name()),
            "tags": [service],
            "requestBody": { "content": { JSON: { "schema": request } } },
            "responses": {
                "200": done,
                "400": failed("A field is wrong."),
                "401": failed("No valid login."),
                "403": failed("No right to it."),
                "404": failed("There is no such thing."),
                "409": failed("The name is taken, or the session has ended."),
                "412": failed("The state of the thing does not allow it."),
                "429": failed("A limit is reached: try later."),
                "503": failed("No leader answers. A change may have been applied."),
                "504": failed("The request did not arrive in time."),
            },
        });
        if embedded_json::is_reply(&method.output()) {
            let content = json!({ JSON: { "schema": reply } });
            operation["responses"]["422"] =
                json!({ "description": "The application has rejected it.", "content": content });
        }
        described(operation, &method.parent_file(), method.path())
    }

    /// Adds the schema of a message, if it is new, and returns a reference to it.
    fn message(&mut self, message: &MessageDescriptor) -> Value {
        let name = message.full_name();
        let file = message.parent_file();
        if !self.0.contains_key(name) {
            // A placeholder ends the recursion for a message that contains itself.
            self.0.insert(name.to_owned(), Value::Null);

            let mut fields = Map::new();
            for field in message.fields() {
                let one =
                    if embedded_json::is_embedded(&field) { json!({}) } else { self.value(&field.kind()) };
                let schema = if field.is_list() { json!({ "type": "array", "items": one }) } else { one };
                fields.insert(field.name().to_owned(), described(schema, &file, field.path()));
            }

            let mut schema = json!({ "type": "object", "properties": fields, "additionalProperties": false });
            for choice in message.oneofs() {
                schema["x-at-most-one-of"][choice.name()] =
                    choice.fields().map(|field| field.name().to_owned()).collect();
            }
            self.0.insert(name.to_owned(), described(schema, &file, message.path()));
        }
        reference(name)
    }

    /// The schema of one value, as in <https://protobuf.dev/programming-guides/json/>.
    fn value(&mut self, kind: &Kind) -> Value {
        match kind {
            Kind::Message(message) => self.message(message),
            Kind::Enum(all) => {
                json!({ "type": "string", "enum": all.values().map(|it| it.name().to_owned()).collect::<Value>() })
            }
            Kind::Bool => json!({ "type": "boolean" }),
            Kind::String => json!({ "type": "string" }),
            Kind::Bytes => json!({ "type": "string", "format": "byte" }),
            Kind::Float | Kind::Double => json!({ "type": "number" }),
            Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
                json!({ "type": "integer", "minimum": i32::MIN, "maximum": i32::MAX })
            }
            Kind::Uint32 | Kind::Fixed32 => json!({ "type": "integer", "minimum": 0, "maximum": u32::MAX }),
            Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
                json!({ "type": "string", "pattern": "^-?[0-9]{1,19}$" })
            }
            Kind::Uint64 | Kind::Fixed64 => json!({ "type": "string", "pattern": "^[0-9]{1,20}$" }),
        }
    }
}
