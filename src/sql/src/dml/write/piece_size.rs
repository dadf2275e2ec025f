//! Decides how many rows a statement writes at once. Defaults, BEFORE triggers, generated columns and RETURNING can make rows far longer
//! than those that the statement has read, and only running them shows by how much. The first piece is therefore small, and each later
//! one is sized by what the previous one has produced.

use quiver_analyzer::context::StatementContext;

/// A piece should produce at most this share of the memory limit.
const PRODUCED_SHARE: usize = 32;
/// The size that is assumed for rows which have not been seen.
pub(in crate::dml) const UNSEEN_ROW_BYTES: usize = 64 << 10;
/// Rows are assumed to have at least this size, which limits the excess if long rows follow short ones.
const ROW_BYTES_MIN: usize = 4 << 10;
/// A piece has at most this many times as many rows as the previous one was allowed, because later rows may be longer.
const GROWTH: usize = 8;

/// How many rows of a size fit in a piece.
pub(in crate::dml) fn rows_in_piece(ctx: &StatementContext<'_>, row_bytes: usize) -> usize {
    (ctx.memory.least_limit_bytes() / PRODUCED_SHARE / row_bytes.max(1)).max(1)
}

/// The sizes of the pieces of one statement.
pub(crate) enum PieceSize {
    /// All rows that are at hand are written together.
    Unlimited,
    /// A function must see each row before the next one is written.
    OneRow,
    Measured(Measurement),
}

pub(crate) struct Measurement {
    row_bytes: usize,
    /// The rows of the previous piece, and the bytes that had been produced before it.
    previous: Option<(usize, usize)>,
    /// The bytes of the produced rows that the transaction does not count, such as those of RETURNING.
    unstored_bytes: usize,
}

impl PieceSize {
    pub(crate) fn new(ctx: &StatementContext<'_>, is_row_by_row: bool) -> PieceSize {
        match ctx.txn.parcel() {
            _ if is_row_by_row => PieceSize::OneRow,
            // A gateway has already cut the rows whose vectors it has uploaded.
            Some(_) => PieceSize::Unlimited,
            None => PieceSize::Measured(Measurement {
                row_bytes: UNSEEN_ROW_BYTES,
                previous: None,
                unstored_bytes: 0,
            }),
        }
    }

    /// How many of the `remaining` rows make the next piece. The previous piece must have been written.
    pub(crate) fn next(&mut self, ctx: &StatementContext<'_>, remaining: usize) -> usize {
        let measured = match self {
            PieceSize::Unlimited => return remaining,
            PieceSize::OneRow => return remaining.min(1),
            PieceSize::Measured(measured) => measured,
        };
        let produced = ctx.txn.added_bytes() + measured.unstored_bytes;
        if let Some((rows, before)) = measured.previous
            && let Some(row_bytes) = (produced - before).checked_div(rows)
        {
            measured.row_bytes = row_bytes.max(measured.row_bytes / GROWTH).max(ROW_BYTES_MIN);
        }
        let rows = remaining.min(rows_in_piece(ctx, measured.row_bytes));
        measured.previous = Some((rows, produced));
        rows
    }

    /// Notes the size of the rows that the current piece has produced without storing them.
    pub(in crate::dml) fn note_unstored(&mut self, bytes: usize) {
        if let PieceSize::Measured(measured) = self {
            measured.unstored_bytes += bytes;
        }
    }
}
