//! The abbreviations of time zones. An ambiguous one has the meaning that PostgreSQL's `pg_timezone_abbrevs` shows by default.

use crate::calendar::Zone;
use chrono_tz::Tz;

/// A zone by its abbreviation or its name.
pub fn zone_by_name(name: &str) -> Option<Zone> {
    let minutes_east = match name.to_ascii_uppercase().as_str() {
        "HST" | "TAHT" => -600,
        "MART" => -570,
        "AKST" | "GAMT" => -540,
        "AKDT" | "PST" => -480,
        "MST" | "PDT" => -420,
        "CST" | "GALT" | "MDT" => -360,
        "ACT" | "CDT" | "COT" | "EST" | "PET" => -300,
        "AMT" | "AST" | "BOT" | "EDT" => -240,
        "NFT" | "NST" => -210,
        "ADT" | "BRA" | "BRT" | "CLST" | "GFT" | "PMST" | "PYST" | "UYT" | "WGT" => -180,
        "NDT" => -150,
        "BRST" | "FNT" | "PMDT" | "UYST" | "WGST" => -120,
        "AZOT" | "EGT" | "FNST" => -60,
        "AZOST" | "EGST" | "GMT" | "UCT" | "UT" | "UTC" | "WET" | "Z" | "ZULU" => 0,
        "BST" | "CET" | "MET" | "MEZ" | "WAT" | "WEST" | "WETDST" => 60,
        "BDST" | "CEST" | "CETDST" | "EET" | "IST" | "MEST" | "MESZ" | "METDST" | "SAST" => 120,
        "EAT" | "EEST" | "EETDST" | "FET" | "IDT" => 180,
        "IRT" => 210,
        "MSD" | "MUT" | "RET" | "SCT" => 240,
        "AFT" => 270,
        "MUST" | "MVT" | "PKT" | "TFT" | "TJT" | "UZT" => 300,
        "NPT" => 345,
        "ALMT" | "BDT" | "BTT" | "KGST" | "PKST" | "UZST" | "XJT" | "YEKST" => 360,
        "MMT" => 390,
        "ALMST" | "CXT" | "ICT" | "WAST" => 420,
        "AWST" | "BNT" | "BORT" | "CCT" | "HKT" | "MYT" | "PHT" | "WADT" => 480,
        "ACWST" => 525,
        "AWSST" | "JAYT" | "JST" | "KST" | "PWT" | "ULAST" | "WDT" => 540,
        "ACST" | "CAST" => 570,
        "AEST" | "CHUT" | "DDUT" | "KDT" | "LIGT" | "MPT" | "PGT" | "TRUT" | "YAPT" => 600,
        "ACDT" | "ACSST" | "CADT" | "LHST" | "SADT" => 630,
        "AEDT" | "AESST" | "PONT" | "VUT" => 660,
        "FJT" | "GILT" | "MHT" | "NZST" | "NZT" | "TVT" | "WAKT" | "WFT" => 720,
        "CHAST" => 765,
        "FJST" | "NZDT" | "TOT" => 780,
        "CHADT" => 825,
        // Released versions include summer time, and indexes store their results.
        "MSK" => return Some(Zone::Named(Tz::Europe__Moscow)),
        other => return place(other).map(Zone::Named).or_else(|| Zone::named(name)),
    };
    Some(Zone::Fixed(minutes_east * 60))
}

/// The place of an abbreviation whose offset has changed over the years.
fn place(abbreviation: &str) -> Option<Tz> {
    Some(match abbreviation {
        "AMST" => Tz::Asia__Yerevan,
        "ANAST" | "ANAT" => Tz::Asia__Anadyr,
        "ARST" | "ART" => Tz::America__Argentina__Buenos_Aires,
        "AZST" | "AZT" => Tz::Asia__Baku,
        "CKT" => Tz::Pacific__Rarotonga,
        "CLT" => Tz::America__Santiago,
        "DAVT" => Tz::Antarctica__Davis,
        "EASST" | "EAST" => Tz::Pacific__Easter,
        "FKST" | "FKT" => Tz::Atlantic__Stanley,
        "GEST" | "GET" => Tz::Asia__Tbilisi,
        "GYT" => Tz::America__Guyana,
        "IOT" => Tz::Indian__Chagos,
        "IRKST" | "IRKT" => Tz::Asia__Irkutsk,
        "KGT" => Tz::Asia__Bishkek,
        "KOST" => Tz::Pacific__Kosrae,
        "KRAST" | "KRAT" => Tz::Asia__Krasnoyarsk,
        "LHDT" => Tz::Australia__Lord_Howe,
        "LINT" => Tz::Pacific__Kiritimati,
        "LKT" => Tz::Asia__Colombo,
        "MAGST" | "MAGT" => Tz::Asia__Magadan,
        "MAWT" => Tz::Antarctica__Mawson,
        "NOVST" | "NOVT" => Tz::Asia__Novosibirsk,
        "NUT" => Tz::Pacific__Niue,
        "OMSST" | "OMST" => Tz::Asia__Omsk,
        "PETST" | "PETT" => Tz::Asia__Kamchatka,
        "PYT" => Tz::America__Asuncion,
        "SGT" => Tz::Asia__Singapore,
        "TKT" => Tz::Pacific__Fakaofo,
        "TMT" => Tz::Asia__Ashgabat,
        "ULAT" => Tz::Asia__Ulaanbaatar,
        "VET" => Tz::America__Caracas,
        "VLAST" | "VLAT" => Tz::Asia__Vladivostok,
        "VOLT" => Tz::Europe__Volgograd,
        "YAKST" | "YAKT" => Tz::Asia__Yakutsk,
        "YEKT" => Tz::Asia__Yekaterinburg,
        _ => return None,
    })
}
