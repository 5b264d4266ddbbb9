//! PROTOBUF_NATIVE definitions: a JSON object with a Base64 `FileDescriptorSet` and the names of
//! the root file and message.

use crate::validation::not_json;
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use prost::Message;
use prost_reflect::DescriptorPool;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumValueDescriptorProto, FieldDescriptorProto,
    FileDescriptorProto, FileDescriptorSet,
};
use serde_json::Value;
use std::collections::BTreeMap;

/// The most files of a new version.
const FILES_MAX: usize = 256;

/// The most bytes of a file's name, and of a message's full name, in a new version.
const NAME_BYTES_MAX: usize = 512;

/// The most messages, enums and fields of a new version.
const ELEMENTS_MAX: usize = 20_000;

/// Returns the full name of the root message, which the definition must contain.
pub(crate) fn root_message(data: &[u8]) -> Result<String, String> {
    parse(data).map(|(_, root)| root)
}

fn parse(data: &[u8]) -> Result<(FileDescriptorSet, String), String> {
    let definition: Value = serde_json::from_slice(data).map_err(not_json)?;
    let field = |name: &str| {
        let text = definition.get(name).and_then(Value::as_str);
        text.ok_or_else(|| format!("{name} is missing"))
    };
    let encoded = field("fileDescriptorSet")?.trim_end_matches('=');
    let set = STANDARD_NO_PAD
        .decode(encoded)
        .ok()
        .and_then(|bytes| FileDescriptorSet::decode(&*bytes).ok());
    let set = set.ok_or("fileDescriptorSet is not a FileDescriptorSet in Base64")?;
    let file_name = field("rootFileDescriptorName")?;
    let file = set.file.iter().find(|file| file.name() == file_name);
    let file = file.ok_or("rootFileDescriptorName is not in fileDescriptorSet")?;
    let root = field("rootMessageTypeName")?;
    let path = root
        .strip_prefix(file.package())
        .unwrap_or(root)
        .trim_start_matches('.');
    let mut messages = &file.message_type;
    for name in path.split('.') {
        let message = messages.iter().find(|message| message.name() == name);
        messages = &message
            .ok_or("rootMessageTypeName is not in the root file")?
            .nested_type;
    }
    let root = match file.package() {
        "" => path.to_owned(),
        package => format!("{package}.{path}"),
    };
    Ok((set, root))
}

/// Checks that the type of every field is defined. Otherwise no client could load the schema.
///
/// `prost-reflect` gets only the names and types, with every file importing all others: it
/// recurses without end on circular public imports, and rejects options that Java ignores.
pub(crate) fn resolve_types(data: &[u8]) -> Result<(), String> {
    let (set, _) = parse(data)?;
    // Expectation: the C++ client repeats a file for each import of it.
    let files: BTreeMap<&str, &FileDescriptorProto> =
        set.file.iter().map(|file| (file.name(), file)).collect();
    if files.len() > FILES_MAX {
        return Err(format!("it has more than {FILES_MAX} files"));
    }
    let mut outliner = Outliner { elements: 0 };
    for (name, file) in &files {
        outliner.count(name.len().max(file.package().len()))?;
    }
    let mut outlines = Vec::new();
    for file in files.values() {
        let scope = file.package().len();
        outlines.push(FileDescriptorProto {
            name: Some(file.name().to_owned()),
            package: file.package.clone(),
            dependency: files.keys().map(|name| (*name).to_owned()).collect(),
            message_type: outliner.messages(&file.message_type, scope)?,
            enum_type: outliner.enums(&file.enum_type, scope)?,
            ..FileDescriptorProto::default()
        });
    }
    let pool = DescriptorPool::from_file_descriptor_set(FileDescriptorSet { file: outlines });
    pool.map(drop).map_err(|error| error.to_string())
}

/// Copies what name resolution needs, within the limits.
struct Outliner {
    elements: usize,
}

impl Outliner {
    fn count(&mut self, name_bytes: usize) -> Result<(), String> {
        self.elements += 1;
        if name_bytes > NAME_BYTES_MAX {
            return Err(format!("a name has more than {NAME_BYTES_MAX} bytes"));
        }
        if self.elements > ELEMENTS_MAX {
            return Err(format!(
                "it has more than {ELEMENTS_MAX} messages, enums and fields"
            ));
        }
        Ok(())
    }

    /// `scope` is the length of the enclosing name. The decoder has limited the recursion.
    fn messages(
        &mut self,
        all: &[DescriptorProto],
        scope: usize,
    ) -> Result<Vec<DescriptorProto>, String> {
        let mut outlines = Vec::new();
        for message in all {
            let scope = scope + 1 + message.name().len();
            self.count(scope)?;
            outlines.push(DescriptorProto {
                name: message.name.clone(),
                field: self.fields(&message.field)?,
                nested_type: self.messages(&message.nested_type, scope)?,
                enum_type: self.enums(&message.enum_type, scope)?,
                ..DescriptorProto::default()
            });
        }
        Ok(outlines)
    }

    fn fields(
        &mut self,
        all: &[FieldDescriptorProto],
    ) -> Result<Vec<FieldDescriptorProto>, String> {
        let mut outlines = Vec::new();
        for field in all {
            self.count(field.name().len().max(field.type_name().len()))?;
            outlines.push(FieldDescriptorProto {
                name: field.name.clone(),
                json_name: field.name.clone(),
                number: field.number,
                label: field.label,
                r#type: field.r#type,
                type_name: field.type_name.clone(),
                ..FieldDescriptorProto::default()
            });
        }
        Ok(outlines)
    }

    /// An enum needs a value, whose name must be unique in the enclosing scope.
    fn enums(
        &mut self,
        all: &[EnumDescriptorProto],
        scope: usize,
    ) -> Result<Vec<EnumDescriptorProto>, String> {
        let mut outlines = Vec::new();
        for one in all {
            self.count(scope + 1 + one.name().len())?;
            let first = one.value.first().map(|value| EnumValueDescriptorProto {
                name: value.name.clone(),
                number: value.number,
                options: None,
            });
            outlines.push(EnumDescriptorProto {
                name: one.name.clone(),
                value: Vec::from_iter(first),
                ..EnumDescriptorProto::default()
            });
        }
        Ok(outlines)
    }
}
