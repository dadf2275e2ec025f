//! The format versions of types and domains. As in the parent module, every pattern names all fields.

use super::{Stored, Version, newest};
use quiver_base::{EnumLabel, EnumType, SqlType};
use quiver_catalog::{Domain, DomainCheck, UserType};

impl Stored for UserType {
    fn format(&self) -> Version {
        let UserType { schema: _, name: _, owner: _, ty, range } = self;
        ty.format().max(Version::Ninth.when(range.is_some()))
    }
}

impl Stored for quiver_catalog::Composite {
    fn format(&self) -> Version {
        let quiver_catalog::Composite { oid: _, relation: _, schema: _, name: _, owner: _, row, domains } =
            self;
        Version::Eighth
            .max(Version::Ninth.when(!domains.is_empty()))
            .max(newest(row.fields.iter().map(|(_, ty)| ty)))
    }
}

impl Stored for EnumType {
    fn format(&self) -> Version {
        let EnumType { oid: _, name: _, labels } = self;
        Version::Second.max(newest(labels))
    }
}

impl Stored for EnumLabel {
    fn format(&self) -> Version {
        let EnumLabel { value: _, name: _ } = self;
        Version::Second
    }
}

impl Stored for Domain {
    fn format(&self) -> Version {
        let Domain {
            oid: _,
            schema: _,
            name: _,
            owner: _,
            base,
            parent,
            not_null: _,
            default: _,
            checks,
            collation,
            calls,
            resolved: _,
        } = self;
        Version::Second
            .max(Version::Seventh.when(collation.is_some()))
            .max(base.format())
            .max(
                Version::Ninth
                    .when(parent.is_some() || matches!(base.leaf(), SqlType::Enum(_) | SqlType::Record(_))),
            )
            .max(newest(checks))
            .max(Version::Eighth.when(!calls.is_empty()))
    }
}

impl Stored for DomainCheck {
    fn format(&self) -> Version {
        let DomainCheck { id: _, name: _, sql: _, is_unvalidated: _ } = self;
        Version::Second
    }
}

impl Stored for SqlType {
    fn format(&self) -> Version {
        match self {
            SqlType::Array(item) => item.format().max(Version::Ninth.when(item.has_time_modifier())),
            SqlType::Enum(ty) => ty.format(),
            SqlType::Timetz(_)
            | SqlType::Hstore
            | SqlType::MultiArray(_)
            | SqlType::Range(quiver_base::ranges::RangeKind::Defined(_))
            | SqlType::Multirange(_)
            | SqlType::Money
            | SqlType::Macaddr
            | SqlType::Macaddr8
            | SqlType::Lsn
            | SqlType::Snapshot
            | SqlType::TxidSnapshot
            | SqlType::Geometry(_) => Version::Ninth,
            SqlType::Record(row) => newest(row.fields.iter().map(|(_, ty)| ty)).max(
                Version::Eighth.when(row.fields.iter().any(|(_, ty)| *ty != ty.clone().with_precision(None))),
            ),
            SqlType::Citext | SqlType::Inet | SqlType::Cidr | SqlType::Range(_) | SqlType::Tid => {
                Version::Eighth
            }
            SqlType::Numeric(modifier) => Version::Fifth.when(modifier.is_some() && self.fixed().is_none()),
            SqlType::Tsvector
            | SqlType::Tsquery
            | SqlType::Regconfig
            | SqlType::Regdictionary
            | SqlType::Jsonpath
            | SqlType::Bm25query => Version::Seventh,
            SqlType::Bool
            | SqlType::Int2
            | SqlType::Int4
            | SqlType::Int8
            | SqlType::Float4
            | SqlType::Float8
            | SqlType::Text
            | SqlType::Varchar(_)
            | SqlType::Bpchar(_)
            | SqlType::Bytea
            | SqlType::Date
            | SqlType::Time(_)
            | SqlType::Timestamp(_)
            | SqlType::Timestamptz(_)
            | SqlType::Interval(_)
            | SqlType::Uuid
            | SqlType::Json
            | SqlType::Jsonb
            | SqlType::Vector(_)
            | SqlType::Halfvec(_)
            | SqlType::Sparsevec(_)
            | SqlType::Bit(_)
            | SqlType::Varbit(_)
            | SqlType::Oid
            | SqlType::Name
            | SqlType::Char
            | SqlType::Regclass
            | SqlType::Regtype
            | SqlType::Regproc
            | SqlType::Regnamespace
            | SqlType::Regrole
            | SqlType::Regprocedure
            | SqlType::Regoper
            | SqlType::Regoperator
            | SqlType::Int2Vector
            | SqlType::OidVector
            | SqlType::Unknown
            | SqlType::Void => Version::First,
        }
    }
}
