//! Converts the description of a file between Protobuf messages and `types`.

use types::{FileFormat, FileProperty, FileString, FileStrings, FileTable, FileTrait};

use crate::{
    non_empty,
    v1::{self, file_trait::Value},
};

impl From<FileFormat> for v1::FileFormat {
    fn from(format: FileFormat) -> Self {
        let property = |FileProperty { name, value }| v1::FileProperty { name, value };
        let table = |FileTable { name, columns, rows, total_rows }| {
            let rows = rows.into_iter().map(|cells| v1::FileRow { cells }).collect();
            v1::FileTable { name, columns, rows, total_rows }
        };
        Self {
            description: format.description,
            mime_type: format.mime_type,
            name: format.name.unwrap_or_default(),
            properties: format.properties.into_iter().map(property).collect(),
            tables: format.tables.into_iter().map(table).collect(),
            error: format.error.unwrap_or_default(),
            traits: format.traits.into_iter().map(Into::into).collect(),
        }
    }
}

impl From<v1::FileFormat> for FileFormat {
    fn from(format: v1::FileFormat) -> Self {
        let property = |v1::FileProperty { name, value }| FileProperty { name, value };
        let table = |v1::FileTable { name, columns, rows, total_rows }| {
            let rows = rows.into_iter().map(|row| row.cells).collect();
            FileTable { name, columns, rows, total_rows }
        };
        Self {
            description: format.description,
            mime_type: format.mime_type,
            name: non_empty(format.name),
            properties: format.properties.into_iter().map(property).collect(),
            tables: format.tables.into_iter().map(table).collect(),
            error: non_empty(format.error),
            // A later release may describe traits that this one does not know.
            traits: format.traits.into_iter().filter_map(|it| it.value).map(Into::into).collect(),
        }
    }
}

impl From<FileTrait> for v1::FileTrait {
    fn from(file_trait: FileTrait) -> Self {
        let value = match file_trait {
            FileTrait::Imphash(hash) => Value::Imphash(hash),
            FileTrait::Signer { thumbprint, serial, subject } => {
                Value::Signer(v1::FileSigner { thumbprint, serial, subject })
            }
            FileTrait::PdbPath(path) => Value::PdbPath(path),
        };
        Self { value: Some(value) }
    }
}

impl From<Value> for FileTrait {
    fn from(value: Value) -> Self {
        match value {
            Value::Imphash(hash) => Self::Imphash(hash),
            Value::Signer(v1::FileSigner { thumbprint, serial, subject }) => {
                Self::Signer { thumbprint, serial, subject }
            }
            Value::PdbPath(path) => Self::PdbPath(path),
        }
    }
}

impl From<FileStrings> for v1::FileStrings {
    fn from(FileStrings { items, next_offset }: FileStrings) -> Self {
        let item = |FileString { offset, text, wide, truncated }| v1::FileString { offset, text, wide, truncated };
        Self { items: items.into_iter().map(item).collect(), next_offset }
    }
}

impl From<v1::FileStrings> for FileStrings {
    fn from(v1::FileStrings { items, next_offset }: v1::FileStrings) -> Self {
        let item = |v1::FileString { offset, text, wide, truncated }| FileString { offset, text, wide, truncated };
        Self { items: items.into_iter().map(item).collect(), next_offset }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn format_and_strings_round_trip() {
        let (columns, rows) = (vec!["name".to_owned()], vec![vec![".text".to_owned()]]);
        let executable = FileFormat {
            description: "ELF 64-bit".to_owned(),
            mime_type: "application/x-executable".to_owned(),
            name: Some("elf".to_owned()),
            properties: vec![FileProperty { name: "machine".to_owned(), value: "x86-64".to_owned() }],
            tables: vec![FileTable { name: "sections".to_owned(), columns, rows, total_rows: 2 }],
            traits: vec![
                FileTrait::Imphash("ab".to_owned()),
                FileTrait::Signer { thumbprint: "cd".to_owned(), serial: "01".to_owned(), subject: "/CN=A".to_owned() },
                FileTrait::PdbPath(vec![0xff]),
            ],
            error: Some("truncated".to_owned()),
        };
        for format in [executable, FileFormat::default()] {
            assert_eq!(FileFormat::from(v1::FileFormat::from(format.clone())), format);
        }
        let items = vec![FileString { offset: 3, text: "kernel32".to_owned(), wide: true, truncated: false }];
        let strings = FileStrings { items, next_offset: Some(19) };
        assert_eq!(FileStrings::from(v1::FileStrings::from(strings.clone())), strings);
    }
}
