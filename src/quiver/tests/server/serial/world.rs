//! An in-memory model of the objects that the sessions change: a few tables in two schemas, a view, a sequence and a role. The
//! test replays candidate orders of statements on this model.

use rand::RngExt;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use std::collections::BTreeMap;

/// The table names. `a` and `b` are renamed to each other. The schema of `s.c` is created and dropped, and the view reads `s.c`.
const TABLES: [&str; 3] = ["a", "b", "s.c"];
const IN_SCHEMA: &str = "s.c";
/// The columns that a table may have besides `id`, each with its default value.
const COLUMNS: [(&str, i64); 2] = [("x", 7), ("y", 8)];
/// The `id` that the CHECK constraint rejects.
const REFUSED: i64 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct World {
    pub(crate) tables: BTreeMap<String, Table>,
    pub(crate) has_schema: bool,
    pub(crate) has_view: bool,
    pub(crate) sequence: Option<Sequence>,
    pub(crate) role: Option<Role>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Table {
    pub(crate) columns: Vec<Column>,
    /// The rows, sorted. The values of a row are in the order of `columns`.
    pub(crate) rows: Vec<Vec<Option<i64>>>,
    /// How many UNIQUE constraints `id` has.
    pub(crate) uniques: usize,
    pub(crate) has_check: bool,
    pub(crate) is_of_role: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) not_null: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Sequence {
    pub(crate) increment: i64,
    pub(crate) max: i64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Role {
    pub(crate) makes_databases: bool,
    pub(crate) makes_roles: bool,
    pub(crate) has_setting: bool,
}

/// One statement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Create(&'static str),
    Drop(&'static str),
    Rename(&'static str, &'static str),
    Truncate(&'static str),
    AddColumn(&'static str, (&'static str, i64)),
    DropColumn(&'static str, &'static str),
    SetNotNull(&'static str, &'static str),
    AddUnique(&'static str),
    AddCheck(&'static str),
    GiveToRole(&'static str),
    Insert(&'static str, i64),
    Delete(&'static str, i64),
    SetNull(&'static str, &'static str),
    CreateView,
    DropView,
    CreateSchema,
    DropSchema,
    CreateSequence,
    DropSequence,
    SetIncrement(i64),
    SetMax(i64),
    CreateRole,
    DropRole,
    MakesDatabases(bool),
    MakesRoles(bool),
    HasSetting(bool),
}

/// The error for a statement that must fail in the given state.
#[derive(Debug)]
pub(crate) struct Refused;

impl Change {
    /// Returns a random statement. If `locks` is set, it is one that locks everything it reads until its transaction ends.
    pub(crate) fn any(random: &mut StdRng, locks: bool) -> Change {
        let table = *TABLES.choose(random).expect("some");
        let column = *COLUMNS.choose(random).expect("some");
        let other = if table == "a" { "b" } else { "a" };
        loop {
            let change = match random.random_range(0..44) {
                0..=3 => Change::Create(table),
                4 => Change::Drop(table),
                5 | 6 if table != IN_SCHEMA => Change::Rename(table, other),
                7 => Change::Truncate(table),
                8..=10 => Change::AddColumn(table, column),
                11 => Change::DropColumn(table, column.0),
                12 | 13 => Change::SetNotNull(table, column.0),
                14 => Change::AddUnique(table),
                15 => Change::AddCheck(table),
                16 => Change::GiveToRole(table),
                17..=24 => Change::Insert(table, random.random_range(0..6)),
                25 | 26 if !locks => Change::Delete(table, random.random_range(0..6)),
                27 if !locks => Change::SetNull(table, column.0),
                28 => Change::CreateView,
                29 => Change::DropView,
                30 | 31 => Change::CreateSchema,
                32 => Change::DropSchema,
                33 => Change::CreateSequence,
                34 if random.random_bool(0.3) => Change::DropSequence,
                35 => Change::SetIncrement(random.random_range(1..4)),
                36 => Change::SetMax(1_000_000 + random.random_range(0..4)),
                37 | 38 => Change::CreateRole,
                39 => Change::DropRole,
                40 => Change::MakesDatabases(random.random()),
                41 => Change::MakesRoles(random.random()),
                42 => Change::HasSetting(random.random()),
                _ => continue,
            };
            return change;
        }
    }

    pub(crate) fn sql(self) -> String {
        let no = |yes: bool| if yes { "" } else { "NO" };
        match self {
            Change::Create(table) => format!("CREATE TABLE {table} (id int)"),
            Change::Drop(table) => format!("DROP TABLE {table}"),
            Change::Rename(table, to) => format!("ALTER TABLE {table} RENAME TO {to}"),
            Change::Truncate(table) => format!("TRUNCATE {table}"),
            Change::AddColumn(table, (name, default)) => {
                format!("ALTER TABLE {table} ADD COLUMN {name} int DEFAULT {default}")
            }
            Change::DropColumn(table, name) => format!("ALTER TABLE {table} DROP COLUMN {name}"),
            Change::SetNotNull(table, name) => {
                format!("ALTER TABLE {table} ALTER COLUMN {name} SET NOT NULL")
            }
            Change::AddUnique(table) => format!("ALTER TABLE {table} ADD UNIQUE (id)"),
            Change::AddCheck(table) => {
                format!("ALTER TABLE {table} ADD CONSTRAINT refused CHECK (id <> {REFUSED})")
            }
            Change::GiveToRole(table) => format!("ALTER TABLE {table} OWNER TO r"),
            Change::Insert(table, id) => format!("INSERT INTO {table} (id) VALUES ({id})"),
            Change::Delete(table, id) => format!("DELETE FROM {table} WHERE id = {id}"),
            Change::SetNull(table, name) => format!("UPDATE {table} SET {name} = NULL"),
            Change::CreateView => format!("CREATE VIEW v AS SELECT id FROM {IN_SCHEMA}"),
            Change::DropView => "DROP VIEW v".to_owned(),
            Change::CreateSchema => "CREATE SCHEMA s".to_owned(),
            Change::DropSchema => "DROP SCHEMA s".to_owned(),
            Change::CreateSequence => "CREATE SEQUENCE q MAXVALUE 1000000".to_owned(),
            Change::DropSequence => "DROP SEQUENCE q".to_owned(),
            Change::SetIncrement(by) => format!("ALTER SEQUENCE q INCREMENT {by}"),
            Change::SetMax(max) => format!("ALTER SEQUENCE q MAXVALUE {max}"),
            Change::CreateRole => "CREATE ROLE r".to_owned(),
            Change::DropRole => "DROP ROLE r".to_owned(),
            Change::MakesDatabases(yes) => format!("ALTER ROLE r {}CREATEDB", no(yes)),
            Change::MakesRoles(yes) => format!("ALTER ROLE r {}CREATEROLE", no(yes)),
            Change::HasSetting(true) => "ALTER ROLE r SET work_mem = '1MB'".to_owned(),
            Change::HasSetting(false) => "ALTER ROLE r RESET work_mem".to_owned(),
        }
    }

    /// Applies the statement to the model, as if no other statement ran concurrently.
    pub(crate) fn apply(self, world: &mut World) -> Result<(), Refused> {
        match self {
            Change::Create(name) => {
                require(name != IN_SCHEMA || world.has_schema)?;
                let id = Column { name: "id".to_owned(), not_null: false };
                world.put(name, Table { columns: vec![id], ..Table::default() })?;
            }
            Change::Drop(name) => {
                require(name != IN_SCHEMA || !world.has_view)?;
                world.tables.remove(name).ok_or(Refused)?;
            }
            Change::Rename(name, to) => {
                let table = world.table(name)?.clone();
                world.put(to, table)?;
                world.tables.remove(name);
            }
            Change::CreateView => {
                require(!world.has_view && world.tables.contains_key(IN_SCHEMA))?;
                world.has_view = true;
            }
            Change::DropView => {
                require(world.has_view)?;
                world.has_view = false;
            }
            Change::CreateSchema => {
                require(!world.has_schema)?;
                world.has_schema = true;
            }
            Change::DropSchema => {
                require(world.has_schema && !world.tables.contains_key(IN_SCHEMA))?;
                world.has_schema = false;
            }
            Change::CreateSequence => {
                require(world.sequence.is_none())?;
                world.sequence = Some(Sequence { increment: 1, max: 1_000_000 });
            }
            Change::DropSequence => {
                world.sequence.take().ok_or(Refused)?;
            }
            Change::SetIncrement(by) => world.sequence.as_mut().ok_or(Refused)?.increment = by,
            Change::SetMax(max) => world.sequence.as_mut().ok_or(Refused)?.max = max,
            Change::CreateRole => {
                require(world.role.is_none())?;
                world.role = Some(Role::default());
            }
            Change::DropRole => {
                require(!world.tables.values().any(|table| table.is_of_role))?;
                world.role.take().ok_or(Refused)?;
            }
            Change::MakesDatabases(yes) => world.role.as_mut().ok_or(Refused)?.makes_databases = yes,
            Change::MakesRoles(yes) => world.role.as_mut().ok_or(Refused)?.makes_roles = yes,
            Change::HasSetting(yes) => world.role.as_mut().ok_or(Refused)?.has_setting = yes,
            Change::GiveToRole(name) => {
                require(world.role.is_some())?;
                world.table(name)?.is_of_role = true;
            }
            Change::Truncate(name) => world.table(name)?.rows.clear(),
            Change::AddColumn(name, (column, default)) => {
                let table = world.table(name)?;
                require(table.position(column).is_err())?;
                table.columns.push(Column { name: column.to_owned(), not_null: false });
                table.rows.iter_mut().for_each(|row| row.push(Some(default)));
            }
            Change::DropColumn(name, column) => {
                let table = world.table(name)?;
                let at = table.position(column)?;
                table.columns.remove(at);
                for row in &mut table.rows {
                    row.remove(at);
                }
                table.rows.sort_unstable();
            }
            Change::SetNotNull(name, column) => {
                let table = world.table(name)?;
                let at = table.position(column)?;
                require(table.rows.iter().all(|row| row[at].is_some()))?;
                table.columns[at].not_null = true;
            }
            Change::AddUnique(name) => {
                let table = world.table(name)?;
                require(table.rows.windows(2).all(|pair| pair[0][0] != pair[1][0]))?;
                table.uniques += 1;
            }
            Change::AddCheck(name) => {
                let table = world.table(name)?;
                require(!table.has_check && !table.has_row(REFUSED))?;
                table.has_check = true;
            }
            Change::Insert(name, id) => {
                let table = world.table(name)?;
                require(!(table.has_check && id == REFUSED || table.uniques > 0 && table.has_row(id)))?;
                let default =
                    |name: &str| COLUMNS.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
                let row = table.columns.iter().map(|column| default(&column.name).or(Some(id)));
                table.rows.push(row.collect());
                table.rows.sort_unstable();
            }
            Change::Delete(name, id) => world.table(name)?.rows.retain(|row| row[0] != Some(id)),
            Change::SetNull(name, column) => {
                let table = world.table(name)?;
                let at = table.position(column)?;
                require(!table.columns[at].not_null || table.rows.is_empty())?;
                table.rows.iter_mut().for_each(|row| row[at] = None);
                table.rows.sort_unstable();
            }
        }
        Ok(())
    }
}

fn require(holds: bool) -> Result<(), Refused> {
    if holds { Ok(()) } else { Err(Refused) }
}

impl World {
    fn table(&mut self, name: &str) -> Result<&mut Table, Refused> {
        self.tables.get_mut(name).ok_or(Refused)
    }

    fn put(&mut self, name: &str, table: Table) -> Result<(), Refused> {
        require(!self.tables.contains_key(name))?;
        self.tables.insert(name.to_owned(), table);
        Ok(())
    }
}

impl Table {
    fn position(&self, column: &str) -> Result<usize, Refused> {
        self.columns.iter().position(|known| known.name == column).ok_or(Refused)
    }

    fn has_row(&self, id: i64) -> bool {
        self.rows.iter().any(|row| row[0] == Some(id))
    }
}
