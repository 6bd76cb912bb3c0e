//! What a client demands of answers: its types, as `readers/common.txt` describes them, and the check of a value against one.

use regex::Regex;
use serde_json::{Map, Value};
use std::collections::HashMap;

pub(super) enum Type {
    Any,
    Null,
    Bool,
    Number,
    Text,
    Whole(i128, i128),
    Pattern(Regex),
    Named(String),
    Either(Vec<Type>),
    /// With the least number of items
    List(Box<Type>, usize),
    Map(Box<Type>),
    Tuple(Vec<Type>),
    Message(Message),
}

pub(super) struct Message {
    pub(super) fields: Vec<Field>,
    /// Other fields are refused
    is_closed: bool,
    /// Exactly one of the fields has to be there
    is_one_of: bool,
}

pub(super) struct Field {
    /// In protobuf
    pub(super) number: Option<u64>,
    pub(super) name: String,
    is_optional: bool,
    pub(super) of: Type,
}

/// Types by their names.
pub(super) struct Schema(HashMap<String, Type>);

/// How many values of each named type were read.
pub(super) type Counts<'s> = HashMap<&'s str, usize>;

/// The parts between the separators that stand outside of brackets.
fn split(text: &str, separator: char) -> Vec<&str> {
    let mut depth = 0;
    let parts = text.split(|char| {
        depth += i32::from("[{(".contains(char)) - i32::from("]})".contains(char));
        depth == 0 && char == separator
    });
    parts.collect()
}

impl Type {
    pub(super) fn new(text: &str) -> Self {
        let between = |start: &str, end: &str| text.strip_prefix(start)?.strip_suffix(end);
        let all = |parts: Vec<&str>| parts.into_iter().map(Self::new).collect();
        if let Some(pattern) = between("/", "/") {
            return Self::Pattern(Regex::new(&format!("^(?:{pattern})$")).unwrap());
        }
        if split(text, '|').len() > 1 {
            return Self::Either(all(split(text, '|')));
        }
        if let Some(items) = between("[", "]").or(between("[", "]+")) {
            return Self::List(Self::new(items).into(), text.ends_with('+').into());
        }
        match (text, between("{", "}"), between("(", ")"), text.split_once("..")) {
            (_, Some(values), ..) => Self::Map(Self::new(values).into()),
            (_, _, Some(items), _) => Self::Tuple(all(split(items, ','))),
            (.., Some((least, most))) => Self::Whole(least.parse().unwrap(), most.parse().unwrap()),
            ("any", ..) => Self::Any,
            ("null", ..) => Self::Null,
            ("bool", ..) => Self::Bool,
            ("number", ..) => Self::Number,
            ("text", ..) => Self::Text,
            (name, ..) => Self::Named(name.to_owned()),
        }
    }
}

impl Field {
    fn new(text: &str) -> Self {
        let (name, of) = text.split_once('=').unwrap_or_else(|| panic!("{text} is no field"));
        let (number, name) = name
            .split_once('.')
            .map_or((None, name), |(number, name)| (number.parse().ok(), name));
        Self {
            number,
            name: name.trim_end_matches('?').to_owned(),
            is_optional: name.ends_with('?'),
            of: Type::new(of),
        }
    }
}

impl Schema {
    pub(super) fn new<'t>(lines: impl Iterator<Item = &'t str>) -> Self {
        let text: Vec<&str> = lines
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .collect();
        let definition = |line: &str| {
            if let Some((name, of)) = line.split_once(" = ") {
                return (name.to_owned(), Type::new(of));
            }
            let (head, fields) = line.split_once(':').unwrap_or_else(|| panic!("{line} is no type"));
            let (name, how) = head.split_once(' ').unwrap_or((head, ""));
            let message = Message {
                fields: fields.split_whitespace().map(Field::new).collect(),
                is_closed: how.contains("closed"),
                is_one_of: how.contains("one-of"),
            };
            (name.to_owned(), Type::Message(message))
        };
        Self(text.join("\n").replace("\n ", " ").lines().map(definition).collect())
    }

    /// What a type is in the end, behind all names.
    pub(super) fn resolved<'s>(&'s self, of: &'s Type) -> &'s Type {
        match of {
            Type::Named(name) => self.resolved(self.named(name)),
            other => other,
        }
    }

    fn named(&self, name: &str) -> &Type {
        self.0.get(name).unwrap_or_else(|| panic!("there is no type {name}"))
    }

    /// Where a value is not of the type, and what is there.
    pub(super) fn check<'s>(&'s self, of: &'s Type, value: &Value, counts: &mut Counts<'s>) -> Result<(), String> {
        let mut at = |place: &dyn std::fmt::Display, of: &'s Type, value: &Value| {
            self.check(of, value, counts).map_err(|why| format!("[{place}]{why}"))
        };
        let is_right = match (of, value) {
            (Type::Named(name), _) => {
                self.check(self.named(name), value, counts)?;
                *counts.entry(name).or_default() += 1;
                true
            }
            (Type::Either(all), _) => {
                let faults: Vec<String> = all.iter().map_while(|of| self.check(of, value, counts).err()).collect();
                return if faults.len() < all.len() {
                    Ok(())
                } else {
                    Err(faults.join(", and "))
                };
            }
            (Type::List(of, least), Value::Array(items)) => {
                items
                    .iter()
                    .enumerate()
                    .try_for_each(|(place, item)| at(&place, of, item))?;
                items.len() >= *least
            }
            (Type::Tuple(all), Value::Array(items)) => {
                let mut pairs = all.iter().zip(items).enumerate();
                pairs.try_for_each(|(place, (of, item))| at(&place, of, item))?;
                items.len() == all.len()
            }
            (Type::Map(of), Value::Object(entries)) => {
                return entries.iter().try_for_each(|(key, value)| at(key, of, value));
            }
            (Type::Message(message), Value::Object(fields)) => return self.check_message(message, fields, counts),
            (Type::Whole(least, most), Value::Number(number)) => {
                number.as_i128().is_some_and(|n| (*least..=*most).contains(&n))
            }
            (Type::Pattern(pattern), Value::String(text)) => pattern.is_match(text),
            (Type::Any, _) | (Type::Null, Value::Null) | (Type::Bool, Value::Bool(_)) => true,
            (Type::Number, Value::Number(_)) | (Type::Text, Value::String(_)) => true,
            _ => false,
        };
        match is_right {
            true => Ok(()),
            false => Err(format!(": {:.200} is not of its type", value.to_string())),
        }
    }

    fn check_message<'s>(
        &'s self,
        of: &'s Message,
        given: &Map<String, Value>,
        counts: &mut Counts<'s>,
    ) -> Result<(), String> {
        let mut known = 0;
        for Field {
            name,
            is_optional,
            of: type_of,
            ..
        } in &of.fields
        {
            match given.get(name) {
                Some(value) => self
                    .check(type_of, value, counts)
                    .map_err(|why| format!(".{name}{why}"))?,
                None if *is_optional || of.is_one_of => continue,
                None => return Err(format!(".{name} is missing")),
            }
            known += 1;
        }
        match of.is_closed && known < given.len() || of.is_one_of && known != 1 {
            true => Err(format!(
                ": it cannot have the fields {:?}",
                given.keys().collect::<Vec<_>>()
            )),
            false => Ok(()),
        }
    }
}

#[test]
fn what_is_not_of_its_type_is_refused() {
    let types = [
        "Id = /a+/",
        "Item closed: id=Id sizes?=[0..9]+|null",
        "  pair?=(bool,{text})",
        "One one-of: a=any b=any",
    ];
    let schema = Schema::new(types.into_iter());
    let check = |of: &str, json: &str| {
        let (of, value) = (Type::new(of), serde_json::from_str(json).unwrap());
        schema.check(&of, &value, &mut Counts::new()).is_ok()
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
