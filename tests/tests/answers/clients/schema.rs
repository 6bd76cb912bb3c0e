//! The response types that a client requires, in the notation of `readers/common.txt`, and validation of JSON values
//! against them.

use regex::Regex;
use serde_json::{Map, Value};
use std::collections::HashMap;

/// A type in the notation of `readers/common.txt`.
pub(super) enum SchemaType {
    Any,
    Null,
    Bool,
    Number,
    Text,
    Integer(i128, i128),
    Pattern(Regex),
    Named(String),
    Union(Vec<SchemaType>),
    /// The item type and the minimum number of items.
    List(Box<SchemaType>, usize),
    Map(Box<SchemaType>),
    Tuple(Vec<SchemaType>),
    Message(MessageType),
}

pub(super) struct MessageType {
    pub(super) fields: Vec<MessageField>,
    /// If true, unknown fields are rejected.
    is_closed: bool,
    /// If true, exactly one of the fields must be present.
    is_one_of: bool,
}

pub(super) struct MessageField {
    /// The protobuf field number.
    pub(super) number: Option<u64>,
    pub(super) name: String,
    is_optional: bool,
    pub(super) field_type: SchemaType,
}

/// A client's types, by name.
pub(super) struct ClientSchema(HashMap<String, SchemaType>);

/// The number of values read of each named type.
pub(super) type TypeCounts<'s> = HashMap<&'s str, usize>;

/// Splits `text` at the separators that are outside brackets.
fn split_top_level(text: &str, separator: char) -> Vec<&str> {
    let mut depth = 0;
    let parts = text.split(|char| {
        depth += i32::from("[{(".contains(char)) - i32::from("]})".contains(char));
        depth == 0 && char == separator
    });
    parts.collect()
}

impl SchemaType {
    pub(super) fn new(text: &str) -> Self {
        let between = |start: &str, end: &str| text.strip_prefix(start)?.strip_suffix(end);
        let parse_all = |parts: Vec<&str>| parts.into_iter().map(Self::new).collect();
        if let Some(pattern) = between("/", "/") {
            return Self::Pattern(Regex::new(&format!("^(?:{pattern})$")).unwrap());
        }
        if split_top_level(text, '|').len() > 1 {
            return Self::Union(parse_all(split_top_level(text, '|')));
        }
        if let Some(items) = between("[", "]").or(between("[", "]+")) {
            return Self::List(Self::new(items).into(), text.ends_with('+').into());
        }
        match (text, between("{", "}"), between("(", ")"), text.split_once("..")) {
            (_, Some(values), ..) => Self::Map(Self::new(values).into()),
            (_, _, Some(items), _) => Self::Tuple(parse_all(split_top_level(items, ','))),
            (.., Some((min, max))) => Self::Integer(min.parse().unwrap(), max.parse().unwrap()),
            ("any", ..) => Self::Any,
            ("null", ..) => Self::Null,
            ("bool", ..) => Self::Bool,
            ("number", ..) => Self::Number,
            ("text", ..) => Self::Text,
            (name, ..) => Self::Named(name.to_owned()),
        }
    }
}

impl MessageField {
    fn new(text: &str) -> Self {
        let (name, type_text) = text.split_once('=').unwrap_or_else(|| panic!("invalid field: {text}"));
        let (number, name) = name
            .split_once('.')
            .map_or((None, name), |(number, name)| (number.parse().ok(), name));
        Self {
            number,
            name: name.trim_end_matches('?').to_owned(),
            is_optional: name.ends_with('?'),
            field_type: SchemaType::new(type_text),
        }
    }
}

impl ClientSchema {
    pub(super) fn new<'t>(lines: impl Iterator<Item = &'t str>) -> Self {
        let text: Vec<&str> = lines
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect();
        let definition = |line: &str| {
            if let Some((name, type_text)) = line.split_once(" = ") {
                return (name.to_owned(), SchemaType::new(type_text));
            }
            let (head, fields) = line.split_once(':').unwrap_or_else(|| panic!("invalid type: {line}"));
            let (name, modifiers) = head.split_once(' ').unwrap_or((head, ""));
            let message = MessageType {
                fields: fields.split_whitespace().map(MessageField::new).collect(),
                is_closed: modifiers.contains("closed"),
                is_one_of: modifiers.contains("one-of"),
            };
            (name.to_owned(), SchemaType::Message(message))
        };
        Self(text.join("\n").replace("\n ", " ").lines().map(definition).collect())
    }

    /// Follows type names to the underlying type.
    pub(super) fn resolve<'s>(&'s self, schema_type: &'s SchemaType) -> &'s SchemaType {
        match schema_type {
            SchemaType::Named(name) => self.resolve(self.named(name)),
            other => other,
        }
    }

    fn named(&self, name: &str) -> &SchemaType {
        self.0.get(name).unwrap_or_else(|| panic!("there is no type {name}"))
    }

    /// Validates a value against a type. The error contains the path of the mismatch and the value found there.
    pub(super) fn check<'s>(
        &'s self,
        expected: &'s SchemaType,
        value: &Value,
        counts: &mut TypeCounts<'s>,
    ) -> Result<(), String> {
        let mut check_child = |index: &dyn std::fmt::Display, expected: &'s SchemaType, value: &Value| {
            self.check(expected, value, counts)
                .map_err(|error| format!("[{index}]{error}"))
        };
        let is_valid = match (expected, value) {
            (SchemaType::Named(name), _) => {
                self.check(self.named(name), value, counts)?;
                *counts.entry(name).or_default() += 1;
                true
            }
            (SchemaType::Union(types), _) => {
                let errors: Vec<String> = types
                    .iter()
                    .map_while(|expected| self.check(expected, value, counts).err())
                    .collect();
                return if errors.len() < types.len() {
                    Ok(())
                } else {
                    Err(errors.join(", and "))
                };
            }
            (SchemaType::List(expected, min), Value::Array(items)) => {
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(index, item)| check_child(&index, expected, item))?;
                items.len() >= *min
            }
            (SchemaType::Tuple(types), Value::Array(items)) => {
                let mut pairs = types.iter().zip(items).enumerate();
                pairs.try_for_each(|(index, (expected, item))| check_child(&index, expected, item))?;
                items.len() == types.len()
            }
            (SchemaType::Map(expected), Value::Object(entries)) => {
                return entries
                    .iter()
                    .try_for_each(|(key, value)| check_child(key, expected, value));
            }
            (SchemaType::Message(message), Value::Object(fields)) => {
                return self.check_message(message, fields, counts);
            }
            (SchemaType::Integer(min, max), Value::Number(number)) => {
                number.as_i128().is_some_and(|n| (*min..=*max).contains(&n))
            }
            (SchemaType::Pattern(pattern), Value::String(text)) => pattern.is_match(text),
            (SchemaType::Any, _) | (SchemaType::Null, Value::Null) | (SchemaType::Bool, Value::Bool(_)) => true,
            (SchemaType::Number, Value::Number(_)) | (SchemaType::Text, Value::String(_)) => true,
            _ => false,
        };
        if is_valid {
            Ok(())
        } else {
            Err(format!(": {:.200} is not of its type", value.to_string()))
        }
    }

    fn check_message<'s>(
        &'s self,
        message: &'s MessageType,
        fields: &Map<String, Value>,
        counts: &mut TypeCounts<'s>,
    ) -> Result<(), String> {
        let mut known = 0;
        for MessageField {
            name,
            is_optional,
            field_type: expected,
            ..
        } in &message.fields
        {
            match fields.get(name) {
                Some(value) => self
                    .check(expected, value, counts)
                    .map_err(|error| format!(".{name}{error}"))?,
                None if *is_optional || message.is_one_of => continue,
                None => return Err(format!(".{name} is missing")),
            }
            known += 1;
        }
        if message.is_closed && known < fields.len() || message.is_one_of && known != 1 {
            Err(format!(
                ": it cannot have the fields {:?}",
                fields.keys().collect::<Vec<_>>()
            ))
        } else {
            Ok(())
        }
    }
}

#[test]
fn values_that_do_not_match_their_type_are_rejected() {
    let types = [
        "Id = /a+/",
        "Item closed: id=Id sizes?=[0..9]+|null",
        "  pair?=(bool,{text})",
        "One one-of: a=any b=any",
    ];
    let schema = ClientSchema::new(types.into_iter());
    let check = |expected: &str, json: &str| {
        let expected = SchemaType::new(expected);
        let value = serde_json::from_str(json).unwrap();
        schema.check(&expected, &value, &mut TypeCounts::new()).is_ok()
    };
    assert!(check("Item", r#"{"id":"aa","sizes":[9],"pair":[true,{"a":""}]}"#) && check("One", r#"{"b":1,"c":1}"#));
    for wrong in [
        r#"{}"#,
        r#"{"id":"ab"}"#,
        r#"{"id":"a","other":1}"#,
        r#"{"id":"a","sizes":[]}"#,
        r#"{"id":"a","sizes":[10]}"#,
        r#"{"id":"a","sizes":[1.5]}"#,
        r#"{"id":"a","pair":[true]}"#,
        r#"{"id":"a","pair":[true,{"a":1}]}"#,
    ] {
        assert!(!check("Item", wrong), "{wrong}");
    }
    assert!(!check("One", "{}") && !check("One", r#"{"a":1,"b":1}"#));
}
