// The Cluster page: nodes, subscriptions, embeddings, caches, background jobs, backups and the archive.

import { query } from "../api.js";
import { backlogCards } from "../backlog.js";
import { h } from "../dom.js";
import * as format from "../format.js";
import { badge, button, card, empty, heading, live, loader, meter, pagedTable, table, tiles } from "../widgets.js";

/** @import { Row } from "../api.js" */
/** @typedef {(name: string, node?: Row) => number | null} Metric The value on one node, or the sum over all. */

const REFRESH_MS = 3000;

const JOBS = "SELECT *, extract(epoch FROM pg_catalog.now() - started_at) AS seconds FROM quiver.jobs";

/** @param {AbortSignal} signal */
export function clusterPage(signal) {
  const overview = live(signal, REFRESH_MS, async () => {
    const nodes = await query(signal, "SELECT *, extract(epoch FROM pg_catalog.now()) AS now FROM quiver.nodes");
    const samples = await query(
      signal,
      "SELECT address, name, value FROM quiver.metrics WHERE name NOT LIKE '%bucket'",
    );
    const caches = await query(signal, "SELECT * FROM quiver.caches");
    const jobs = await query(signal, JOBS);
    /** @type {Metric} */
    const metric = (name, node) => {
      const found = samples.filter((it) => it.name === name && (!node || it.address === node.address));
      return found.length ? found.reduce((sum, it) => sum + Number(it.value), 0) : null;
    };
    return [
      summary(nodes, jobs, metric),
      card("Nodes", nodesTable(nodes, metric)),
      ...(await backlogCards(signal)),
      h("div", { class: "pair" }, card("Caches", cachesTable(caches)), card("Background jobs", jobsTable(jobs))),
      card("Backups and archive", archive(nodes, metric)),
    ];
  });
  return [heading("Cluster", `Refreshed every ${REFRESH_MS / 1000} seconds`), overview, backupList(signal)];
}

/** @param {Row[]} nodes @param {Row[]} jobs @param {Metric} metric */
function summary(nodes, jobs, metric) {
  const down = nodes.filter((node) => node.is_alive !== "t").length;
  return tiles(
    [
      "Nodes up",
      `${nodes.length - down} of ${nodes.length}`,
      down ? badge(`${format.plural(down, "node")} down`, "bad") : badge("All up", "good"),
    ],
    [
      "Memory",
      format.bytes(metric("quiver_memory_used_bytes")),
      `of ${format.bytes(metric("quiver_memory_limit_bytes"))}`,
    ],
    [
      "Connections",
      format.count(metric("quiver_connections")),
      `of ${format.count(metric("quiver_connections_limit"))}`,
    ],
    [
      "Running jobs",
      format.count(jobs.length),
      `${format.count(metric("quiver_job_failures_total"))} failed since the start`,
    ],
  );
}

/** @param {format.Figure} used @param {format.Figure} limit */
function usage(used, limit) {
  return meter(used, limit, `${format.bytes(used)} of ${format.bytes(limit)}`);
}

/** @param {Row} node */
function state(node) {
  if (node.is_alive !== "t") return badge("down", "bad");
  if (node.is_draining === "t") return badge("draining", "warning");
  const missing = Number(node.missing_objects);
  return missing ? badge(`fetching ${format.plural(missing, "object")}`, "warning") : badge("up", "good");
}

/** @param {Row[]} nodes @param {Metric} metric */
function nodesTable(nodes, metric) {
  return table(nodes, [
    ["Node", (node) => node.id ?? format.NONE],
    ["Role", (node) => (node.role === "leader" ? h("strong", {}, node.role) : node.role)],
    ["State", state],
    ["Address", (node) => node.address ?? format.NONE],
    ["Lag (entries)", (node) => format.count(node.lag), "number"],
    ["Memory", (node) => usage(metric("quiver_memory_used_bytes", node), metric("quiver_memory_limit_bytes", node))],
    ["Resident", (node) => format.bytes(metric("quiver_memory_resident_bytes", node)), "number"],
    ["Free disk", (node) => format.bytes(node.disk_free), "number"],
    ["Restarts without downtime", (node) => (node.may_restart === "t" ? "yes" : "no")],
    ["Version", (node) => node.version ?? format.NONE],
  ]);
}

/** @param {Row[]} caches */
function cachesTable(caches) {
  return table(caches, [
    ["Node", (it) => it.node ?? it.address],
    ["Cache", (it) => it.cache],
    ["Used", (it) => usage(it.bytes, it.limit_bytes)],
    ["Hit rate", (it) => format.percent(Number(it.hits) / (Number(it.hits) + Number(it.misses))), "number"],
  ]);
}

/** @param {Row[]} jobs */
function jobsTable(jobs) {
  if (!jobs.length) return empty("No job is running", "Flushes, merges and index builds appear here.");
  return table(jobs, [
    ["Job", (job) => job.kind],
    ["Table", (job) => job.table_name ?? format.NONE, "wide"],
    ["Progress", (job) => meter(job.done_rows, job.total_rows)],
    ["Time", (job) => format.seconds(job.seconds), "number"],
  ]);
}

/** @param {Row[]} nodes @param {Metric} metric */
function archive(nodes, metric) {
  const leader = nodes.find((node) => node.role === "leader");
  const lastBackup = Math.max(...nodes.map((node) => metric("quiver_last_backup_timestamp_seconds", node) ?? 0));
  const lag = metric("quiver_archive_lag_seconds", leader);
  /** @param {number | null} count */
  const failures = (count) => (count ? badge(format.plural(count, "failure"), "bad") : "No failures");
  const bucketWait = metric("quiver_bucket_log_wait_seconds", leader);
  return tiles(
    bucketWait === null
      ? ["Durability", "Disk", "Commits wait for the disks of a majority."]
      : ["Durability", "Bucket", bucketWait > 1 ? badge("Commits are waiting", "bad") : "Commits wait for it too."],
    ["Last backup", lastBackup > 0 ? `${format.seconds(Number(nodes[0].now) - lastBackup)} ago` : "None known"],
    ["Backups made", format.count(metric("quiver_backups_total")), failures(metric("quiver_backup_failures_total"))],
    lag === null
      ? ["Archive", "Off", "With --archive, any moment can be restored."]
      : ["Archive lag", format.seconds(lag), failures(metric("quiver_archive_failures_total"))],
    ["Archived", format.bytes(metric("quiver_archive_bytes_total")), "Counts restart with the node."],
  );
}

/**
 * Listing backups sends requests to their destination, so it happens only on demand.
 * @param {AbortSignal} signal
 */
function backupList(signal) {
  const list = loader(signal);
  async function render() {
    const backups = await query(signal, "SHOW BACKUPS");
    if (!backups.length) return empty("There are no backups", "Make one with ", h("code", {}, "quiver backup"), ".");
    return pagedTable(backups.reverse(), [
      ["Backup", (it) => it.backup],
      ["Made at", (it) => it.time],
      ["Restorable until", (it) => it.archived_until ?? format.NONE],
      ["Size", (it) => format.bytes(it.bytes), "number"],
      ["New data", (it) => format.bytes(it.new_bytes), "number"],
    ]);
  }
  const note = h("span", {}, "Superusers can list the backups at the archive's destination.");
  return card(
    "Stored backups",
    list.element,
    h(
      "div",
      { class: "footer" },
      note,
      button("List backups", () => list.load(render)),
    ),
  );
}
