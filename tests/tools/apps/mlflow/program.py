"""MLflow's tracking store and model registry: its migrations, then runs, a trace and a model version."""

import os

import mlflow

os.environ["MLFLOW_ENABLE_ASYNC_TRACE_LOGGING"] = "false"
mlflow.set_tracking_uri(os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg2:"))
client = mlflow.MlflowClient()
experiment = mlflow.set_experiment("recall").experiment_id

for ef, recall in [(10, 0.7), (40, 0.9), (80, 0.95)]:
    with mlflow.start_run(run_name=f"ef-{ef}", tags={"index": "hnsw"}):
        mlflow.log_param("ef", ef)
        mlflow.log_metric("recall", 0.5, step=0)
        mlflow.log_metrics({"recall": recall, "loss": float("nan")}, step=1)
runs = client.search_runs(
    [experiment], "metrics.recall > 0.8 and tags.index = 'hnsw'", order_by=["metrics.recall DESC"]
)
assert [run.data.params["ef"] for run in runs] == ["80", "40"]
best = runs[0].info
assert sorted(metric.value for metric in client.get_metric_history(best.run_id, "recall")) == [0.5, 0.95]

with mlflow.start_span("search") as span:
    span.set_inputs({"query": "cats"})
[trace] = client.search_traces(locations=[experiment], filter_string="span.name = 'search'")
assert trace.data.spans[0].inputs == {"query": "cats"}

client.create_registered_model("ranker")
version = client.create_model_version("ranker", best.artifact_uri, best.run_id)
client.set_registered_model_alias("ranker", "live", version.version)
client.rename_registered_model("ranker", "reranker")
assert client.get_model_version_by_alias("reranker", "live").run_id == best.run_id

client.delete_registered_model("reranker")
assert client.search_model_versions() == []
assert client.delete_traces(experiment, trace_ids=[trace.info.trace_id]) == 1
client.delete_experiment(experiment)
assert client.search_runs([experiment]) == []
