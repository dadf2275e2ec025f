//! Checks the structure of the code: the dependencies between crates and between modules, the length of files, and that every
//! file belongs to a crate.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

/// For each crate, the workspace crates that it may depend on. `workspace-hack` contains no code.
const ALLOWED: [(&str, &[&str]); 23] = [
    ("workspace-hack", &[]),
    ("base", &["workspace-hack"]),
    ("text", &["base"]),
    ("types", &["base", "text"]),
    ("index", &["base"]),
    ("storage", &["base", "index", "text"]),
    ("catalog", &["base", "index", "text"]),
    ("models", &["base"]),
    ("raft", &["base"]),
    ("rpc", &["base"]),
    ("cluster", &["base", "catalog", "index", "raft", "rpc", "storage", "text"]),
    ("files", &["base", "catalog", "cluster", "storage", "types"]),
    ("functions", &["base", "index", "text", "types"]),
    ("exec", &["base", "catalog", "cluster", "functions", "index", "storage", "text", "types"]),
    ("wire", &["base", "catalog", "rpc", "types"]),
    ("settings", &["base", "catalog", "types", "wire"]),
    ("stat-statements", &["base", "types"]),
    ("parser", &["base", "catalog", "functions", "settings", "stat-statements", "types"]),
    (
        "backends",
        &[
            "base",
            "catalog",
            "cluster",
            "exec",
            "functions",
            "models",
            "settings",
            "stat-statements",
            "types",
            "wire",
        ],
    ),
    (
        "pg-catalog",
        &[
            "backends",
            "base",
            "catalog",
            "cluster",
            "exec",
            "functions",
            "index",
            "parser",
            "settings",
            "text",
            "types",
            "wire",
        ],
    ),
    (
        "analyzer",
        &[
            "backends",
            "base",
            "catalog",
            "cluster",
            "exec",
            "files",
            "functions",
            "parser",
            "pg-catalog",
            "settings",
            "text",
            "types",
            "wire",
        ],
    ),
    (
        "sql",
        &[
            "analyzer",
            "backends",
            "base",
            "catalog",
            "cluster",
            "exec",
            "files",
            "functions",
            "index",
            "models",
            "parser",
            "pg-catalog",
            "rpc",
            "settings",
            "stat-statements",
            "text",
            "types",
            "wire",
        ],
    ),
    ("quiver", &["base", "cluster", "exec", "files", "models", "sql", "storage", "wire"]),
];

/// External crates, each with the only workspace crates that may depend on it.
const OWNERS: [(&str, &[&str]); 9] = [
    ("socket2", &["rpc", "wire"]),
    (
        "datafusion",
        &["types", "files", "functions", "exec", "parser", "backends", "pg-catalog", "analyzer", "sql"],
    ),
    ("raft", &["raft"]),
    ("raft-engine", &["raft"]),
    ("object_store", &["storage"]),
    ("hnsw_rs", &["index"]),
    ("parquet", &["storage", "index", "files", "quiver"]),
    ("rten", &["models"]),
    ("axum", &["quiver"]),
];

/// The maximum number of lines in a file, not counting tests.
const LINES_MAX: usize = 600;

/// The root of the repository, relative to the directory in which cargo runs tests. A compiled-in path could point to another
/// checkout if two checkouts share a target directory.
fn root() -> PathBuf {
    PathBuf::from("../..")
}

fn dependencies(name: &str, section: &str) -> BTreeSet<String> {
    let path = root().join("src").join(name).join("Cargo.toml");
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    let manifest: toml::Table = text.parse().expect("a manifest");
    let table = manifest.get(section).and_then(|it| it.as_table());
    table.map(|it| it.keys().cloned().collect()).unwrap_or_default()
}

#[test]
fn crates_depend_only_downwards() {
    let allowed: BTreeMap<_, _> = ALLOWED.into_iter().collect();
    let found: BTreeSet<String> = std::fs::read_dir(root().join("src"))
        .expect("src")
        .map(|entry| entry.expect("entry").file_name().into_string().expect("a name"))
        .collect();
    assert_eq!(
        found,
        allowed.keys().map(|it| (*it).to_owned()).collect(),
        "every crate has its line in ALLOWED"
    );
    for (name, may) in &allowed {
        for dependency in dependencies(name, "dependencies") {
            if let Some(ours) = dependency.strip_prefix("quiver-") {
                assert!(may.contains(&ours), "{name} must not depend on {ours}: it may on {may:?}");
            }
        }
    }
}

#[test]
fn outside_crates_have_their_owners() {
    for (outside, owners) in OWNERS {
        for (name, _) in ALLOWED {
            if dependencies(name, "dependencies").contains(outside) {
                assert!(owners.contains(&name), "only {owners:?} may name {outside}, {name} does");
            }
        }
    }
}

fn sources(dir: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(dir).expect("a folder") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            sources(&path, found);
        } else if path.extension().is_some_and(|it| it == "rs") {
            found.push(path);
        }
    }
}

fn all_sources() -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    for (name, _) in ALLOWED {
        sources(&root().join("src").join(name).join("src"), &mut found);
    }
    found.into_iter().map(|path| (path.clone(), std::fs::read_to_string(&path).expect("text"))).collect()
}

/// Counts the lines above the first inline test module. A test file counts as zero lines.
fn production_lines(path: &Path, text: &str) -> usize {
    let name = path.file_name().and_then(|it| it.to_str()).unwrap_or_default();
    if name == "tests.rs" || path.components().any(|it| it.as_os_str() == "tests") {
        return 0;
    }
    text.lines().take_while(|line| !line.starts_with("#[cfg(test)]")).count()
}

#[test]
fn files_are_short_and_say_what_they_are_for() {
    for (path, text) in all_sources() {
        let lines = production_lines(&path, &text);
        assert!(lines <= LINES_MAX, "{}: {lines} lines, {LINES_MAX} allowed", path.display());
        assert!(text.starts_with("//!"), "{}: the first lines say what the file is for", path.display());
    }
}

#[test]
fn every_file_is_part_of_its_crate() {
    for (path, _) in all_sources() {
        let stem = path.file_stem().and_then(|it| it.to_str()).expect("a name");
        let dir = path.parent().expect("a folder");
        if ["lib", "main"].contains(&stem) {
            continue;
        }
        let (parent, module) = match stem {
            "mod" => {
                (dir.parent().expect("a folder"), dir.file_name().and_then(|it| it.to_str()).expect("a name"))
            }
            _ => (dir, stem),
        };
        let beside = parent.with_extension("rs");
        let candidates = [parent.join("lib.rs"), parent.join("main.rs"), parent.join("mod.rs"), beside];
        let named = candidates.iter().filter_map(|it| std::fs::read_to_string(it).ok()).any(|text| {
            let declaration = format!("mod {module};");
            let is_visibility = |text: &str| text.is_empty() || text.starts_with("pub");
            text.lines().any(|line| line.trim().strip_suffix(&declaration).is_some_and(is_visibility))
        });
        assert!(named, "{}: no `mod {module};` names it", path.display());
    }
}

/// Returns the names that directly follow `crate::` in a file, ignoring its tests.
fn imports(path: &Path, text: &str) -> BTreeSet<String> {
    let lines: Vec<&str> = text.lines().take(production_lines(path, text)).collect();
    let code = lines.join("\n");
    let name = |text: &str| text.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect::<String>();
    let mut found = BTreeSet::new();
    for after in code.split("crate::").skip(1) {
        match after.strip_prefix('{').and_then(|list| list.split_once('}')) {
            Some((list, _)) => found.extend(list.split(',').map(|item| name(item.trim()))),
            None => _ = found.insert(name(after)),
        }
    }
    found
}

#[test]
fn modules_import_one_way() {
    for (name, _) in ALLOWED {
        let root = root().join("src").join(name).join("src");
        let mut files = Vec::new();
        sources(&root, &mut files);
        let mut edges: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for path in files {
            let text = std::fs::read_to_string(&path).expect("text");
            let inside = path.strip_prefix(&root).expect("a file of the crate");
            let module = inside.components().next().expect("a name").as_os_str().to_string_lossy();
            let module = module.trim_end_matches(".rs").to_owned();
            // The `testing` module is used only by tests.
            if module != "testing" {
                let mut imported = imports(&path, &text);
                imported.remove(&module);
                edges.entry(module).or_default().extend(imported);
            }
        }
        // Repeatedly remove a module that imports none of the remaining ones. Modules in a cycle are never removed.
        while let Some(lowest) = edges
            .iter()
            .find(|(_, used)| !used.iter().any(|other| edges.contains_key(other)))
            .map(|(module, _)| module.clone())
        {
            edges.remove(&lowest);
        }
        assert!(edges.is_empty(), "{name}: modules that import each other in a circle: {edges:?}");
    }
}
