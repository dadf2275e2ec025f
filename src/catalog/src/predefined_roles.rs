//! PostgreSQL's predefined roles. They are not stored, and cannot be changed or dropped.

/// The oids and names of the predefined roles.
#[derive(Clone, Copy, Debug)]
pub struct PredefinedRole;

impl PredefinedRole {
    /// Its only member is the owner of the current database.
    pub const DATABASE_OWNER: u32 = 6_171;
    /// May read every relation and use every schema.
    pub const READ_ALL_DATA: u32 = 6_181;
    /// May insert, update and delete in every relation, and use every schema.
    pub const WRITE_ALL_DATA: u32 = 6_182;
    /// May see the statements of all roles.
    pub const READ_ALL_STATS: u32 = 3_375;
    /// May cancel and terminate the sessions of roles that are not superusers.
    pub const SIGNAL_BACKEND: u32 = 4_200;
    /// May run CHECKPOINT.
    pub const CHECKPOINT: u32 = 4_544;
    /// May read files in the locations that the operator has allowed.
    pub const READ_SERVER_FILES: u32 = 4_569;
    /// May write files in the locations that the operator has allowed.
    pub const WRITE_SERVER_FILES: u32 = 4_570;
    const MONITOR: u32 = 3_373;
    const READ_ALL_SETTINGS: u32 = 3_374;
    const STAT_SCAN_TABLES: u32 = 3_377;

    const ALL: [(u32, &str); 14] = [
        (Self::MONITOR, "pg_monitor"),
        (Self::READ_ALL_SETTINGS, "pg_read_all_settings"),
        (Self::READ_ALL_STATS, "pg_read_all_stats"),
        (Self::STAT_SCAN_TABLES, "pg_stat_scan_tables"),
        (Self::SIGNAL_BACKEND, "pg_signal_backend"),
        (Self::CHECKPOINT, "pg_checkpoint"),
        (4_550, "pg_use_reserved_connections"),
        (Self::READ_SERVER_FILES, "pg_read_server_files"),
        (Self::WRITE_SERVER_FILES, "pg_write_server_files"),
        (4_571, "pg_execute_server_program"),
        (Self::DATABASE_OWNER, "pg_database_owner"),
        (Self::READ_ALL_DATA, "pg_read_all_data"),
        (Self::WRITE_ALL_DATA, "pg_write_all_data"),
        (6_304, "pg_create_subscription"),
    ];

    /// The oids of all predefined roles.
    pub fn all() -> impl Iterator<Item = u32> {
        Self::ALL.iter().map(|(id, _)| *id)
    }

    /// The oid of the predefined role with this name.
    pub fn named(name: &str) -> Option<u32> {
        Self::ALL.iter().find(|(_, known)| *known == name).map(|(id, _)| *id)
    }

    /// The name of the predefined role with this oid.
    pub fn name(role: u32) -> Option<&'static str> {
        Self::ALL.iter().find(|(id, _)| *id == role).map(|(_, name)| *name)
    }

    /// The predefined roles that `role` is a member of by definition.
    pub fn memberships(role: u32) -> &'static [u32] {
        match role {
            Self::MONITOR => &[Self::READ_ALL_SETTINGS, Self::READ_ALL_STATS, Self::STAT_SCAN_TABLES],
            _ => &[],
        }
    }
}
