//! Follows the clauses of a statement through its words and parentheses. The clause decides which constants become parameters.

/// The clause at a point of the statement.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Clause {
    /// Any part of a query, and the conditions and the RETURNING list of a write.
    Query,
    /// An UPDATE before its SET, and an INSERT before its source.
    UpdateTarget,
    InsertTarget,
    /// An assignment of an UPDATE before and after its `=`.
    AssignedColumn,
    AssignedValue,
    /// Parentheses within an assignment.
    WithinAssignment,
    /// The VALUES of an INSERT between the rows, and within one.
    Rows,
    Row,
    /// Any other VALUES, including those of an INSERT after WITH. A generic plan might compute their rows in another order.
    QueryRows,
    /// The arguments of `unnest`, and of a function that parses a text search query.
    UnnestedArrays,
    SearchWords,
    /// ON CONFLICT. Its condition has to match that of a partial index, and its assignments are checked even if no row conflicts.
    Conflict,
}

/// The select lists of an INSERT, whose constants usually differ from one execution to the next.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum SelectList {
    /// That of the inserted rows, in which a string gets the type of its column.
    Inserted,
    /// That of a subquery or a WITH query.
    Inner,
}

const SET_OPERATIONS: [&str; 3] = ["union", "intersect", "except"];
/// The other words that can end a select list.
const LIST_ENDS: [&str; 12] = [
    "from",
    "where",
    "group",
    "having",
    "window",
    "order",
    "limit",
    "offset",
    "fetch",
    "for",
    "on",
    "returning",
];

/// The current clause and those around its parentheses.
pub(super) struct Clauses<'a> {
    pub(super) current: Clause,
    outer: Vec<Clause>,
    previous_word: &'a str,
    /// Whether the current assignment is to an element, a field or several columns.
    assigns_parts: bool,
    /// Whether the statement seems to be or to contain an INSERT, and whether it has turned out to be one.
    may_insert: bool,
    is_insert: bool,
    /// For each open select list of such a statement, the number of parentheses around it.
    lists: Vec<usize>,
    /// Whether such a statement has a set operation, whose constants take their types from the other branches.
    pub(super) has_set_operation: bool,
}

impl<'a> Clauses<'a> {
    /// Returns `None` for a kind of statement that keeps all its constants.
    pub(super) fn of(statement: &str) -> Option<Clauses<'a>> {
        let statement = statement.trim_ascii_start();
        let begins = |word: &str| statement.get(..word.len()).is_some_and(|it| it.eq_ignore_ascii_case(word));
        ["select", "insert", "update", "delete", "with", "("].into_iter().any(begins).then(|| Clauses {
            current: Clause::Query,
            outer: Vec::new(),
            previous_word: "",
            assigns_parts: false,
            may_insert: begins("insert")
                || begins("with") && ["insert into", "INSERT INTO"].iter().any(|it| statement.contains(it)),
            is_insert: false,
            lists: Vec::new(),
            has_set_operation: false,
        })
    }

    /// Moves past a word or a punctuation mark. Returns `None` if the statement turns out to keep all its constants.
    pub(super) fn pass(&mut self, word: &'a str) -> Option<()> {
        let previous = std::mem::replace(&mut self.previous_word, word);
        let is = |keyword: &str| word.eq_ignore_ascii_case(keyword);
        // The names of the commands are not reserved, so they count only where a statement can begin.
        let begins = |command: &str| is(command) && matches!(previous, "" | "(" | ")");
        self.assigns_parts |= self.current == Clause::AssignedColumn && matches!(word, "(" | "[" | ".");
        if self.may_insert {
            self.is_insert |= begins("insert") && self.outer.is_empty();
            self.follow_lists(word);
        }
        self.current = match self.current {
            current if matches!(word, "(" | "[") => {
                self.outer.push(current);
                current.within_parentheses(previous)
            }
            _ if matches!(word, ")" | "]") => self.outer.pop()?,
            current if previous == "." => current,
            _ if is("returning") => Clause::Query,
            Clause::Conflict => Clause::Conflict,
            _ if is("conflict") && previous.eq_ignore_ascii_case("on") => Clause::Conflict,
            _ if is("select") || is("where") => Clause::Query,
            Clause::Query if begins("merge") => return None,
            Clause::Query if begins("update") => Clause::UpdateTarget,
            Clause::Query if is("values") => Clause::QueryRows,
            Clause::Query if is("insert") && previous.is_empty() => Clause::InsertTarget,
            Clause::UpdateTarget if is("set") => Clause::AssignedColumn,
            Clause::AssignedValue if is("from") && !previous.eq_ignore_ascii_case("distinct") => {
                Clause::Query
            }
            Clause::AssignedValue if word == "," => Clause::AssignedColumn,
            Clause::InsertTarget if is("values") => Clause::Rows,
            // With UNION, ORDER BY or LIMIT, the values do not take the types of the columns.
            Clause::Rows if word != "," && !is("on") => return None,
            current => current,
        };
        Some(())
    }

    fn follow_lists(&mut self, word: &str) {
        let is_one_of = |words: &[&str]| words.iter().any(|it| word.eq_ignore_ascii_case(it));
        self.has_set_operation |= is_one_of(&SET_OPERATIONS);
        if is_one_of(&["select"]) {
            self.lists.push(self.outer.len());
        } else if self.select_list().is_some() && (word == ")" || is_one_of(&LIST_ENDS)) {
            self.lists.pop();
        }
    }

    /// The select list of an INSERT that is being passed, unless the position is within parentheses in it.
    pub(super) fn select_list(&self) -> Option<SelectList> {
        let is_inserted = self.is_insert && self.outer.is_empty();
        let list = if is_inserted { SelectList::Inserted } else { SelectList::Inner };
        (self.lists.last() == Some(&self.outer.len())).then_some(list)
    }

    /// Moves past a constant or a quoted name.
    pub(super) fn pass_operand(&mut self) {
        self.previous_word = "'";
    }

    /// Moves past an operator, and returns whether it is the `=` of an assignment to a whole column.
    pub(super) fn pass_operator(&mut self, operator: &'a str) -> bool {
        let assigns = self.current == Clause::AssignedColumn;
        self.previous_word = operator;
        if assigns {
            self.current = Clause::AssignedValue;
        }
        assigns && !std::mem::take(&mut self.assigns_parts) && operator == "="
    }

    /// Whether an argument or an item of a list begins here.
    pub(super) fn begins_item(&self) -> bool {
        matches!(self.previous_word, "(" | ",") || self.previous_word.eq_ignore_ascii_case("select")
    }
}

impl Clause {
    /// The clause within parentheses that open in this one after a word.
    fn within_parentheses(self, word: &str) -> Clause {
        const QUERY_PARSERS: [&str; 4] =
            ["to_tsquery", "plainto_tsquery", "phraseto_tsquery", "websearch_to_tsquery"];
        match self {
            Clause::Conflict | Clause::QueryRows => self,
            Clause::Rows => Clause::Row,
            _ if word.eq_ignore_ascii_case("unnest") => Clause::UnnestedArrays,
            _ if QUERY_PARSERS.iter().any(|name| word.eq_ignore_ascii_case(name)) => Clause::SearchWords,
            Clause::AssignedColumn | Clause::AssignedValue | Clause::WithinAssignment => {
                Clause::WithinAssignment
            }
            _ => Clause::Query,
        }
    }
}
