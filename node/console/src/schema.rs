//! Generates `web/schema.js`, the page's view of the protocol, from the .proto files. It is checked
//! in, so the page needs no build tool. It has only the methods whose names a script quotes, so
//! also regenerate it when the page calls a new one:
//!
//! ```sh
//! OTTLA_GENERATE=1 cargo test -p ottla-console schema
//! ```

use crate::page::FILES;
use ottla_proto::FILE_DESCRIPTOR_SET;
use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto,
};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;

const FILE: &str = "web/schema.js";

/// The browser tests call these through the page's client.
const TEST_METHODS: [&str; 2] = ["EndTransaction", "InitTransactions"];

const HEAD: &str = "\
// The protocol: methods of services, fields of messages, names of enums. Made from the .proto files
// by `OTTLA_GENERATE=1 cargo test -p ottla-console schema`.
//
// A field is name:number, then * (many), ? (may be absent) or % (a map of texts), then its type:
// b bool, u and U unsigned, i and I signed, d double, s text, y bytes, or the name of another.
";

#[derive(Default)]
struct Types {
    messages: BTreeMap<String, DescriptorProto>,
    enums: BTreeMap<String, EnumDescriptorProto>,
}

impl Types {
    fn add(&mut self, message: &DescriptorProto) {
        message.nested_type.iter().for_each(|nested| self.add(nested));
        for one in &message.enum_type {
            assert!(self.enums.insert(one.name().to_owned(), one.clone()).is_none());
        }
        self.messages.insert(message.name().to_owned(), message.clone());
    }

    /// Collects the names of a message and of all types that it references.
    fn collect_types(&self, name: &str, into: &mut BTreeSet<String>) {
        if !into.insert(name.to_owned()) {
            return;
        }
        for field in self.messages.get(name).iter().flat_map(|message| &message.field) {
            if !field.type_name().is_empty() && !self.is_map(field) {
                self.collect_types(short_name(field.type_name()), into);
            }
        }
    }

    fn is_map(&self, field: &FieldDescriptorProto) -> bool {
        let message = self.messages.get(short_name(field.type_name()));
        let options = message.and_then(|message| message.options.as_ref());
        options.is_some_and(|options| options.map_entry())
    }

    fn field(&self, field: &FieldDescriptorProto) -> String {
        let kind = match field.r#type() {
            Type::Bool => "b",
            Type::Uint32 => "u",
            Type::Uint64 => "U",
            Type::Int32 => "i",
            Type::Int64 => "I",
            Type::Double => "d",
            Type::String => "s",
            Type::Bytes => "y",
            Type::Message | Type::Enum => short_name(field.type_name()),
            other => panic!("the page has no {other:?} yet: {}", field.name()),
        };
        let (label, kind) = match field.label() {
            _ if self.is_map(field) => ("%", "s"),
            Label::Repeated => ("*", kind),
            _ if field.proto3_optional() => ("?", kind),
            _ => ("", kind),
        };
        format!("{}:{}{label}{kind}", field.name(), field.number())
    }
}

fn short_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Lists the values without their common prefix, such as `GROUP_STATE_`.
fn values(one: &EnumDescriptorProto) -> String {
    let first = one.value.first().expect("an enum has values").name();
    let unspecified = first.strip_suffix("UNSPECIFIED");
    let prefix = unspecified.unwrap_or_else(|| panic!("{first} is to be UNSPECIFIED"));
    let value = |(index, value): (usize, &prost_types::EnumValueDescriptorProto)| {
        let name = value.name().strip_prefix(prefix).expect("all have the prefix");
        let is_next = usize::try_from(value.number()) == Ok(index);
        if is_next { name.to_owned() } else { format!("{name}={}", value.number()) }
    };
    one.value.iter().enumerate().map(value).collect::<Vec<_>>().join(" ")
}

fn is_called(method: &&MethodDescriptorProto) -> bool {
    let quoted = format!("\"{}\"", method.name());
    let mut files = FILES.iter().filter(|(path, ..)| *path != "/console/schema.js");
    let is_named = files.any(|(_, _, text)| text.contains(&quoted));
    // Browsers do not support client streaming.
    !method.client_streaming() && (is_named || TEST_METHODS.contains(&method.name()))
}

fn schema() -> String {
    let all = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("our own");
    let files: Vec<_> = all.file.iter().filter(|file| file.package() == "ottla.v1").collect();
    let mut types = Types::default();
    for file in &files {
        file.message_type.iter().for_each(|message| types.add(message));
        types.enums.extend(file.enum_type.iter().map(|one| (one.name().to_owned(), one.clone())));
    }
    let (mut services, mut needed) = (BTreeMap::new(), BTreeSet::new());
    let mut methods = BTreeSet::new();
    for service in files.iter().flat_map(|file| &file.service) {
        let mut names = Vec::new();
        for method in service.method.iter().filter(is_called) {
            let name = method.name();
            assert!(methods.insert(name), "the page finds the service of {name} by its name");
            for (message, end) in
                [(method.input_type(), "Request"), (method.output_type(), "Response")]
            {
                assert_eq!(short_name(message), format!("{name}{end}"));
                types.collect_types(short_name(message), &mut needed);
            }
            names.push(name);
        }
        if !names.is_empty() {
            services.insert(service.name(), names.join(" "));
        }
    }
    let mut text = HEAD.to_owned();
    let mut table = |name: &str, rows: Vec<(String, String)>| {
        let _ = write!(text, "\nexport const {name} = {{\n");
        for (name, row) in rows {
            let _ = writeln!(text, "  {name}: \"{row}\",");
        }
        text.push_str("};\n");
    };
    let services = services.into_iter().map(|(name, row)| (name.to_owned(), row));
    table("services", services.collect());
    let fields = |one: &DescriptorProto| {
        // Fencing tokens do not fit into a JavaScript number, and the page sends none.
        let used = one.field.iter().filter(|field| field.name() != "fencing_token");
        used.map(|field| types.field(field)).collect::<Vec<_>>().join(" ")
    };
    let messages = types.messages.iter().filter(|(name, _)| needed.contains(*name));
    table("messages", messages.map(|(name, one)| (name.clone(), fields(one))).collect());
    let enums = types.enums.iter().filter(|(name, _)| needed.contains(*name));
    table("enums", enums.map(|(name, one)| (name.clone(), values(one))).collect());
    text
}

#[test]
fn the_schema_is_current() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(FILE);
    if std::env::var_os("OTTLA_GENERATE").is_some() {
        std::fs::write(&path, schema()).expect("written");
    }
    let checked_in = std::fs::read_to_string(&path).expect("schema.js");
    assert!(checked_in == schema(), "{FILE} is out of date: OTTLA_GENERATE=1 regenerates it");
}
