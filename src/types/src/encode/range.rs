//! Ranges and multiranges in their text and binary forms.

use super::column::{ColumnEncoder, OutputStyle};
use super::list::put_sized;
use quiver_base::ranges::{Element, Range, RangeKind};
use quiver_base::{Multirange, Result};

// The flags of the binary form. The pairs are for the lower and the upper bound.
pub(crate) const EMPTY: u8 = 1;
pub(crate) const INCLUSIVE: [u8; 2] = [2, 4];
pub(crate) const UNBOUNDED: [u8; 2] = [8, 16];

/// A range, and its two bounds as a column.
fn decode(kind: &RangeKind, stored: &[u8], style: &OutputStyle) -> Result<(Range, ColumnEncoder)> {
    let (range, ty) = (Range::decode(kind, stored)?, kind.element());
    let bounds = Element::to_array(range.bounds().into_iter(), &ty)?;
    Ok((range, ColumnEncoder::new(&ty, &bounds, style)?))
}

pub(super) fn text(kind: &RangeKind, stored: &[u8], style: &OutputStyle, out: &mut Vec<u8>) -> Result<()> {
    let (range, bounds) = decode(kind, stored, style)?;
    let mut texts = [Vec::new(), Vec::new()];
    for side in (0..2).filter(|side| !bounds.is_null(*side)) {
        bounds.text(side, &mut texts[side])?;
    }
    let [lower, upper] = texts.each_ref().map(|text| String::from_utf8_lossy(text));
    out.extend(range.text([&lower, &upper]).bytes());
    Ok(())
}

pub(super) fn binary(kind: &RangeKind, stored: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let (range, bounds) = decode(kind, stored, &OutputStyle::default())?;
    let flags = |side: usize| {
        if bounds.is_null(side) {
            UNBOUNDED[side]
        } else {
            INCLUSIVE[side] * u8::from(range.is_inclusive()[side])
        }
    };
    out.push(if range.0.is_none() { EMPTY } else { flags(0) | flags(1) });
    (0..2)
        .filter(|side| !bounds.is_null(*side))
        .try_for_each(|side| put_sized(out, |out| bounds.binary(side, out)))
}

pub(super) fn text_of_several(
    kind: &RangeKind,
    stored: &[u8],
    style: &OutputStyle,
    out: &mut Vec<u8>,
) -> Result<()> {
    out.push(b'{');
    for (at, range) in Multirange::decode(kind, stored)?.ranges().enumerate() {
        out.extend((at > 0).then_some(b','));
        text(kind, &range.encode(), style, out)?;
    }
    out.push(b'}');
    Ok(())
}

pub(super) fn binary_of_several(kind: &RangeKind, stored: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let all = Multirange::decode(kind, stored)?;
    out.extend((all.ranges().len() as u32).to_be_bytes());
    all.ranges().try_for_each(|range| put_sized(out, |out| binary(kind, &range.encode(), out)))
}
