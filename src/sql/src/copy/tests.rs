//! Tests round trips and invalid input in each COPY format.

#![allow(clippy::unwrap_used)] // tests

use super::lines::LineEnds;
use super::options::Options;
use super::*;
use quiver_parser::CopyOption;

fn options(list: &[(&str, &str)]) -> Options {
    let list: Vec<CopyOption> = list
        .iter()
        .map(|(name, value)| CopyOption {
            name: (*name).to_owned(),
            values: Some(vec![(*value).to_owned()]),
            all: false,
        })
        .collect();
    Options::parse(&list, false, None).unwrap()
}

#[test]
fn text_comes_back_as_it_was_written() {
    let values: [&[u8]; 4] = [b"plain", b"tab\tand\nline", b"\\N", b"back\\slash\x08"];
    let mut line = Vec::new();
    for (index, value) in values.iter().enumerate() {
        if index > 0 {
            line.push(b'\t');
        }
        text::write(value, b'\t', &mut line);
    }
    line.extend_from_slice(b"\t\\N");
    let mut fields = Vec::new();
    text::split(&line, b'\t', b"\\N", &mut fields);
    let expected: Vec<Option<Vec<u8>>> =
        values.iter().map(|value| Some(value.to_vec())).chain([None]).collect();
    assert_eq!(fields, expected);
}

#[test]
fn escapes_are_those_of_postgresql() {
    let mut fields = Vec::new();
    text::split(b"\\101\\x42\\q\\\\", b'\t', b"\\N", &mut fields);
    assert_eq!(fields, [Some(b"ABq\\".to_vec())]);
    text::split(b"", b'\t', b"\\N", &mut fields);
    assert_eq!(fields, [Some(Vec::new())]);
}

#[test]
fn a_line_ends_at_an_unescaped_line_end_of_the_first_one_s_kind() {
    let line_end = |data: &[u8], last| text::line_end(data, &mut LineEnds::default(), last).unwrap();
    assert_eq!(line_end(b"ab\ncd", false), Some((2, 3)));
    assert_eq!(line_end(b"ab\r\ncd", false), Some((2, 4)));
    assert_eq!(line_end(b"ab\rcd", false), Some((2, 3)));
    assert_eq!(line_end(b"a\\\nb\n", false), Some((4, 5)));
    assert_eq!(line_end(b"ab", false), None);
    assert_eq!(line_end(b"ab\r", false), None);
    assert_eq!(line_end(b"ab\r", true), Some((2, 3)));
    assert_eq!(line_end(b"ab", true), Some((2, 2)));
    for (mut ends, data, message) in [
        (LineEnds::Newline, b"a\r\n".as_slice(), "literal carriage return found in data"),
        (LineEnds::Both, b"a\rb", "literal carriage return found in data"),
        (LineEnds::Both, b"a\nb", "literal newline found in data"),
        (LineEnds::Return, b"a\nb", "literal newline found in data"),
    ] {
        assert_eq!(text::line_end(data, &mut ends, false).unwrap_err().message(), message);
    }
}

#[test]
fn data_in_another_encoding_is_named() {
    let hint = |data: &[u8]| {
        let error = lines::check_encoding(data, b"\n", true).unwrap_err();
        assert_eq!(error.state(), SqlState::CHARACTER_NOT_IN_REPERTOIRE);
        let hint =
            error.hint().and_then(|hint| hint.split("in ").nth(1)?.split(". ").next().map(str::to_owned));
        (error.message().rsplit(": ").next().unwrap().to_owned(), hint)
    };
    let named = |bytes: &str, name: &str| (bytes.to_owned(), Some(name.to_owned()));
    assert_eq!(hint(b"\xff\xfei\0d\0"), named("0xff", "UTF-16LE"));
    assert_eq!(hint(b"\xfe\xff\0i\0d"), named("0xfe", "UTF-16BE"));
    assert_eq!(hint(b"i\0d\0"), named("0x00", "UTF-16LE"));
    assert_eq!(hint(b"\0i\0d"), named("0x00", "UTF-16BE"));
    assert_eq!(hint(b"n\xe9"), ("0xe9 0x0a".to_owned(), None));
    assert!(lines::check_encoding("\u{feff}née".as_bytes(), b"", true).is_ok());
}

#[test]
fn csv_fields_may_hold_line_ends_and_quotes() {
    let csv_options = options(&[("format", "csv")]);
    let read = |data: &[u8], last| csv::record(data, &csv_options, &mut LineEnds::default(), last).unwrap();
    let (fields, length) = read(b"a,\"b\nc\",\"say \"\"x\"\"\",\n", false).unwrap();
    let texts: Vec<(&[u8], bool)> =
        fields.iter().map(|(value, quoted)| (value.as_slice(), *quoted)).collect();
    assert_eq!(
        texts,
        [
            (b"a".as_slice(), false),
            (b"b\nc".as_slice(), true),
            (b"say \"x\"".as_slice(), true),
            (b"".as_slice(), false)
        ]
    );
    assert_eq!(length, 21);
    assert!(read(b"a,\"b", false).is_none());
    assert!(csv::record(b"a,\"b", &csv_options, &mut LineEnds::default(), true).is_err());
    let mut out = Vec::new();
    for value in [b"a,b".as_slice(), b"", b"x\"y", b"plain"] {
        csv::write(value, &csv_options, false, false, &mut out);
        out.push(b'|');
    }
    assert_eq!(out, b"\"a,b\"|\"\"|\"x\"\"y\"|plain|");
}

#[test]
fn options_are_checked() {
    let parse = |list: &[(&str, &str)]| {
        let list: Vec<CopyOption> = list
            .iter()
            .map(|(name, value)| CopyOption {
                name: (*name).to_owned(),
                values: Some(vec![(*value).to_owned()]),
                all: false,
            })
            .collect();
        Options::parse(&list, false, None)
    };
    let fails = |list: &[(&str, &str)]| parse(list).unwrap_err().message().to_owned();
    assert!(parse(&[("format", "binary"), ("header", "false")]).is_ok());
    assert_eq!(fails(&[("format", "binary"), ("header", "true")]), "cannot specify HEADER in BINARY mode");
    assert_eq!(fails(&[("format", "xml")]), "COPY format \"xml\" not recognized");
    assert_eq!(fails(&[("delimiter", "ab")]), "COPY delimiter must be a single one-byte character");
    assert_eq!(fails(&[("quote", "'")]), "COPY quote available only in CSV mode");
    assert_eq!(fails(&[("format", "binary"), ("delimiter", ";")]), "cannot specify DELIMITER in BINARY mode");
    assert_eq!(fails(&[("bogus", "1")]), "option \"bogus\" not recognized");
}

#[test]
fn a_long_row_is_parsed_in_linear_time() {
    let (row, message) = (64 << 20, 8 << 10);
    let (mut awaited, mut parsed) = (0, 0);
    for buffered in (message..row).step_by(message) {
        if buffered >= awaited {
            parsed += buffered;
            awaited = sink::awaited_bytes(buffered);
        }
    }
    assert!(parsed < 6 * row);
    assert_eq!(sink::awaited_bytes(message), 0);
}

#[test]
fn binary_tuples_are_taken_whole() {
    assert!(binary::header(b"PGCOPY\n", false).unwrap().is_none());
    assert!(binary::header(b"nonsense", false).is_err());
    assert_eq!(binary::header(&binary::HEADER, false).unwrap(), Some(19));
    let cut =
        |length: usize| binary::header(&binary::HEADER[..length], true).unwrap_err().message().to_owned();
    assert_eq!(cut(10), "COPY file signature not recognized");
    assert_eq!(cut(14), "invalid COPY file header (missing flags)");
    assert_eq!(cut(18), "invalid COPY file header (missing length)");
    let mut data = vec![0, 1, 0, 0, 0, 2, 7];
    assert!(matches!(binary::tuple(&data, 1).unwrap(), binary::Tuple::Partial(0)));
    data.push(8);
    assert!(
        matches!(binary::tuple(&data, 1).unwrap(), binary::Tuple::Fields(fields, 8) if fields == [Some(6..8)])
    );
    assert!(binary::tuple(&data, 2).is_err());
    assert!(matches!(binary::tuple(&binary::TRAILER, 1).unwrap(), binary::Tuple::End(2)));
}
