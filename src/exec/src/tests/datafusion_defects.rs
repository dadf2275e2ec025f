//! Checks that DataFusion still has the defects that `src/workarounds` avoids, so that an upgrade tells which workarounds have
//! become unnecessary. The cases are in `datafusion_defects.txt`, which describes their format. They use no code of Quiver.

use datafusion::arrow::array::{ArrayRef, Int32Array, ListBuilder, RecordBatch, StringBuilder, UInt64Array};
use datafusion::arrow::datatypes::{DataType, Field};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use datafusion::error::Result;
use datafusion::execution::SessionStateBuilder;
use datafusion::logical_expr::{
    ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, TypeSignature, Volatility,
};
use datafusion::optimizer::Optimizer;
use datafusion::physical_optimizer::optimizer::PhysicalOptimizer;
use datafusion::prelude::SessionContext;
use std::collections::{BTreeSet, HashMap};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

// Cargo runs a test in the directory of its package.
const CASES: &str = "src/tests/datafusion_defects.txt";
const WORKAROUNDS: &str = "src/workarounds";

/// The workarounds that have no case, each with the reason.
const EXEMPT: [(&str, &str); 1] = [(
    "one_group_aggregates.rs",
    "It saves time and memory, and changes no answer. After an upgrade, read whether \
     `GroupsAccumulatorAdapter` still visits every group for each batch, and whether an aggregate without \
     groups still holds its input after it has returned its result.",
)];

/// A paragraph of the file of cases.
struct Paragraph(Vec<(String, String)>);

impl Paragraph {
    fn parse(text: &str) -> Paragraph {
        const KEYS: [&str; 9] =
            ["workaround", "defect", "setup", "skip", "rule", "query", "right", "wrong", "error"];
        let mut fields: Vec<(String, String)> = Vec::new();
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            if line.starts_with(' ') {
                let (_, value) = fields.last_mut().expect("an indented line continues a field");
                *value = format!("{value} {}", line.trim());
                continue;
            }
            let field = line.split_once(':').filter(|(key, _)| KEYS.contains(key));
            let (key, value) = field.unwrap_or_else(|| panic!("{CASES}: unknown field in `{line}`"));
            fields.push((key.to_owned(), value.trim().to_owned()));
        }
        Paragraph(fields)
    }

    fn all(&self, key: &str) -> Vec<&str> {
        self.0.iter().filter(|(name, _)| name == key).map(|(_, value)| value.as_str()).collect()
    }

    fn one(&self, key: &str) -> &str {
        match self.all(key)[..] {
            [value] => value,
            _ => panic!("{CASES}: expected one `{key}` in {:?}", self.0),
        }
    }
}

/// Returns the paragraph that applies to every case, and the cases.
fn read_cases() -> (Paragraph, Vec<Paragraph>) {
    let text = std::fs::read_to_string(CASES).expect("the file of cases is in the repository");
    let mut paragraphs = text.split("\n\n").map(Paragraph::parse).filter(|it| !it.0.is_empty());
    (paragraphs.next().expect("the file is not empty"), paragraphs.collect())
}

/// `label(x)` returns `x` under the column name of `x`, like the function with which Quiver attaches a SQL type to a value.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Label(Signature);

impl ScalarUDFImpl for Label {
    fn name(&self) -> &str {
        "label"
    }

    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        Ok(args[0].schema_name().to_string())
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, args: &[DataType]) -> Result<DataType> {
        Ok(args[0].clone())
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Ok(call.args[0].clone())
    }
}

/// `next_value()` counts from 1, like a sequence. Its result shows how often a volatile expression was evaluated.
#[derive(Debug)]
struct NextValue {
    signature: Signature,
    last: AtomicU64,
}

impl PartialEq for NextValue {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl Eq for NextValue {}

impl Hash for NextValue {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.signature.hash(state);
    }
}

impl ScalarUDFImpl for NextValue {
    fn name(&self) -> &str {
        "next_value"
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, _args: &[DataType]) -> Result<DataType> {
        Ok(DataType::UInt64)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let values = (0..call.number_rows).map(|_| self.last.fetch_add(1, Ordering::Relaxed) + 1);
        Ok(ColumnarValue::Array(Arc::new(UInt64Array::from_iter_values(values))))
    }
}

/// The rows `(1, [a])` and `(2, [b])` of the table `labelled (id, items)`. The items have field metadata, which SQL cannot declare.
fn labelled_rows() -> Result<RecordBatch> {
    let label = HashMap::from([("type".to_owned(), "varchar".to_owned())]);
    let item = Field::new_list_field(DataType::Utf8, true).with_metadata(label);
    let mut items = ListBuilder::new(StringBuilder::new()).with_field(item);
    items.append_value([Some("a")]);
    items.append_value([Some("b")]);
    let ids: ArrayRef = Arc::new(Int32Array::from(vec![1, 2]));
    Ok(RecordBatch::try_from_iter([("id", ids), ("items", Arc::new(items.finish()))])?)
}

/// Creates a session with DataFusion's default rules, apart from the skipped ones.
fn session(skipped: &[&str]) -> Result<SessionContext> {
    let (mut logical, mut physical) = (Optimizer::new().rules, PhysicalOptimizer::new().rules);
    for name in skipped {
        let before = logical.len() + physical.len();
        logical.retain(|rule| rule.name() != *name);
        physical.retain(|rule| rule.name() != *name);
        assert!(logical.len() + physical.len() < before, "{CASES}: DataFusion has no rule {name}");
    }
    let state = SessionStateBuilder::new()
        .with_default_features()
        .with_optimizer_rules(logical)
        .with_physical_optimizer_rules(physical);
    let session = SessionContext::new_with_state(state.build());
    session.register_udf(ScalarUDF::new_from_impl(Label(Signature::any(1, Volatility::Immutable))));
    session.register_udf(ScalarUDF::new_from_impl(NextValue {
        signature: Signature::one_of(
            vec![TypeSignature::Nullary, TypeSignature::Any(1)],
            Volatility::Volatile,
        ),
        last: AtomicU64::new(0),
    }));
    session.register_batch("labelled", labelled_rows()?)?;
    Ok(session)
}

/// Runs a statement, and returns its rows in the notation of the file of cases.
async fn rows(session: &SessionContext, sql: &str) -> Result<String> {
    let options = FormatOptions::new().with_null("NULL");
    let mut rows = Vec::new();
    for batch in Box::pin(Box::pin(session.sql(sql)).await?.collect()).await? {
        let columns = batch.columns().iter().map(|column| ArrayFormatter::try_new(column, &options));
        let columns = columns.collect::<Result<Vec<_>, _>>()?;
        for row in 0..batch.num_rows() {
            let values: Vec<String> = columns.iter().map(|column| column.value(row).to_string()).collect();
            rows.push(values.join(" "));
        }
    }
    Ok(if rows.is_empty() { "no rows".to_owned() } else { rows.join("; ") })
}

/// Runs the query of a case in a new session, which also lacks the given rules. Returns the rows or the error message.
async fn answer(common: &Paragraph, case: &Paragraph, without: &[&str]) -> Result<String, String> {
    let skipped = [&common.all("skip"), &case.all("skip"), without].concat();
    let session = session(&skipped).expect("the table of the session is valid");
    for sql in [common.all("setup"), case.all("setup")].concat() {
        rows(&session, sql).await.unwrap_or_else(|error| panic!("{CASES}: `{sql}` failed: {error}"));
    }
    // The query runs in a task, because some defects are panics.
    let query = case.one("query").to_owned();
    match tokio::spawn(async move { rows(&session, &query).await }).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(panic) => Err(panic.to_string()),
    }
}

/// Returns a message unless DataFusion shows the defect exactly as the case describes it.
async fn check(common: &Paragraph, case: &Paragraph) -> Option<String> {
    let (file, right, rules) = (case.one("workaround"), case.one("right"), case.all("rule"));
    let found = answer(common, case, &[]).await;
    let is_as_described = match (&case.all("wrong")[..], &case.all("error")[..]) {
        ([wrong], []) if *wrong != right => found.as_deref() == Ok(*wrong),
        ([], [error]) if !error.is_empty() => found.as_ref().is_err_and(|it| it.contains(error)),
        _ => panic!("{CASES}: a case of {file} needs either a wrong answer or an error"),
    };
    let verdict = if found.as_deref() == Ok(right) {
        format!(
            "DataFusion now gives the right answer. Remove this case and the code in {WORKAROUNDS}/{file} \
             that avoids the defect. Remove the whole file once all the defects that it describes are gone."
        )
    } else if !is_as_described {
        format!("The result is neither the right one nor the recorded one. Keep the workaround: {found:?}")
    } else if rules.is_empty() {
        return None;
    } else {
        match answer(common, case, &rules).await {
            Ok(rows) if rows == right => return None,
            other => format!(
                "The defect may have another cause, because without {rules:?} the result is {other:?}"
            ),
        }
    };
    Some(format!("{file}: {}\n  {}\n  {verdict}", case.one("defect"), case.one("query")))
}

#[tokio::test]
async fn datafusion_still_has_each_defect() {
    let (common, cases) = read_cases();
    let mut failures = Vec::new();
    for case in &cases {
        failures.extend(check(&common, case).await);
    }
    assert!(failures.is_empty(), "{} of {} cases:\n\n{}", failures.len(), cases.len(), failures.join("\n\n"));
}

#[test]
fn every_workaround_has_a_case() {
    let files: BTreeSet<String> = std::fs::read_dir(WORKAROUNDS)
        .expect("the directory is in the repository")
        .map(|entry| entry.expect("the directory is readable").file_name().to_string_lossy().into_owned())
        .filter(|name| name != "mod.rs" && !name.starts_with('.'))
        .collect();
    let (_, cases) = read_cases();
    let mut covered: BTreeSet<String> = cases.iter().map(|case| case.one("workaround").to_owned()).collect();
    for (file, reason) in EXEMPT {
        assert!(
            covered.insert(file.to_owned()),
            "{file} has a case, but is exempt for this reason: {reason}"
        );
    }
    let (missing, stale): (Vec<_>, Vec<_>) =
        files.symmetric_difference(&covered).partition(|name| files.contains(*name));
    assert!(missing.is_empty(), "these workarounds need a case in {CASES}: {missing:?}");
    assert!(
        stale.is_empty(),
        "these files have a case or an exemption, but are not in {WORKAROUNDS}: {stale:?}"
    );
}
