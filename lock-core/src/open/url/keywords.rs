//! libpq's keyword strings, such as `host=db port=5432 password='a b'`.
//!
//! sqlx parses only URLs.

use std::iter::Peekable;
use std::str::Chars;

/// True if the text starts like a keyword string, which no URL does.
pub(super) fn is_keyword_string(text: &str) -> bool {
    let Some((first, rest)) = text.split_once('=') else { return false };
    let first = first.trim_end();
    if is_libpq_keyword(first) {
        return true;
    }
    // GORM's `TimeZone=` may come first. But an Azure connection string and a Base64 secret also start with capitals and
    // `=`, so one of libpq's own keywords must follow.
    let mut later_pairs = rest.split_whitespace().skip(1).filter_map(|word| word.split_once('='));
    first.chars().all(is_keyword_letter) && later_pairs.any(|(key, _)| is_libpq_keyword(key))
}

fn is_libpq_keyword(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || c == '_')
}

fn is_keyword_letter(letter: char) -> bool {
    letter.is_ascii_alphabetic() || letter == '_'
}

/// The keywords and their values, in order. An error never quotes the text.
pub(super) fn parse(text: &str) -> Result<Vec<(String, String)>, &'static str> {
    let mut text = text.chars().peekable();
    let mut pairs = Vec::new();
    loop {
        skip_spaces(&mut text);
        if text.peek().is_none() {
            return Ok(pairs);
        }
        let key: String = std::iter::from_fn(|| text.next_if(|c| is_keyword_letter(*c))).collect();
        skip_spaces(&mut text);
        if text.next() != Some('=') || key.is_empty() {
            return Err("expected keyword=value; put a value with spaces in single quotes");
        }
        skip_spaces(&mut text);
        pairs.push((key, value(&mut text)?));
    }
}

fn skip_spaces(text: &mut Peekable<Chars<'_>>) {
    while text.next_if(char::is_ascii_whitespace).is_some() {}
}

fn value(text: &mut Peekable<Chars<'_>>) -> Result<String, &'static str> {
    let is_quoted = text.next_if_eq(&'\'').is_some();
    let mut value = String::new();
    loop {
        match text.next() {
            None if is_quoted => return Err("a quoted value is missing its closing '"),
            None => return Ok(value),
            Some('\'') if is_quoted => return Ok(value),
            Some(letter) if letter.is_ascii_whitespace() && !is_quoted => return Ok(value),
            Some('\\') => value.extend(text.next()),
            Some(letter) => value.push(letter),
        }
    }
}
