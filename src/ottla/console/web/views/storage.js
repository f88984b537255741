// The object store: tiered records, each broker's transfers, and backups.

import { run } from "../api.js";
import { facts, fill, h, notice, panel, sentence, stack } from "../dom.js";
import { bytes, clip, count, duration, time } from "../format.js";
import { table } from "../table.js";
import { brokerLink } from "./columns.js";

/** @import { Place } from "../dom.js" */
/** @import { Transfers } from "../reports" */

const PROBLEMS_MAX = 20;

const age = (/** @type {number} */ ms) => Math.max(0, Date.now() - ms);
const ago = (/** @type {number | undefined} */ ms) => (ms === undefined ? "none" : `${duration(age(ms))} ago`);

/** @param {string[]} lines */
const listed = (lines) => lines.length > 0 && h("ul", {}, lines.slice(0, PROBLEMS_MAX).map((line) => h("li", {}, sentence(clip(line, 2000)))));

/** The state of the store and of its backups. It is no problem that a cluster uses neither. */
async function storeStatus() {
  const status = await run("remote status");
  const isUsed = status.configured || status.url !== null || status.brokers.some((one) => one.problems.length > 0);
  const ofBackups = isUsed && status.backup.enabled ? (await run("backup status")).problems : [];
  return { ...status, isUsed, problems: isUsed ? [...new Set([...status.problems, ...ofBackups])] : [] };
}

/** @param {Place} place */
export function storage(place) {
  const about = h("p", { class: "dim" });
  const problems = notice();
  const notes = h("div", { class: "dim" });
  const [sizes, backups] = [facts(), facts()];
  const list = table((/** @type {Transfers} */ one) => one.broker, [
    { title: "Broker", value: (one) => one.broker, show: (one) => brokerLink(one.broker), number: count },
    { title: "Waiting", value: (one) => one.waiting_bytes, number: bytes },
    { title: "Longest wait", value: (one) => (one.waiting_since_ms === null ? null : age(one.waiting_since_ms)), number: duration },
    { title: "Cache", value: (one) => one.cache_bytes, number: bytes, wide: true },
    { title: "Uploaded", value: (one) => one.uploaded_bytes, number: bytes, wide: true },
    { title: "Downloaded", value: (one) => one.downloaded_bytes, number: bytes, wide: true },
    { title: "Requests", value: (one) => one.put_requests + one.get_requests + one.list_requests + one.delete_requests, number: count, wide: true },
    { title: "Failed", value: (one) => one.failed_requests, number: count },
  ], { empty: "No broker has answered." });
  const details = h("div", { hidden: true }, stack(sizes.node, list.node, h("h2", {}, "Backups"), backups.node, notes));

  async function look() {
    const status = await storeStatus();
    const { url, backup, restored_from: old } = status;
    details.hidden = url === null;
    fill(problems, listed(status.problems));
    fill(about,
      !status.isUsed && sentence("This cluster has no object store. Start the brokers with `remote.storage.url` to use tiered storage and backups."),
      status.isUsed && sentence(url === null ? "An object store is configured, but the cluster cannot use it yet." : `This cluster writes to \`${clip(url)}\`.`),
      old !== null && sentence(` It still has to copy ${bytes(status.inherited_bytes)} from \`${clip(old)}\`.`));
    sizes.set({
      "Tiered records": bytes(status.remote_bytes),
      "Waiting segments": count(status.brokers.reduce((total, one) => total + one.waiting_segments, 0)),
      "Last sweep": status.last_sweep ? ago(status.last_sweep.finished_at_ms) : "unknown",
    });
    list.set(status.brokers);
    // Only the store knows which backups are pinned, partial or damaged.
    const stored = status.checking ? null : status.stored_backups;
    backups.set({
      Schedule: backup.enabled ? `every ${duration(backup.interval_ms)}` : "none",
      Backups: count(backup.count), Newest: ago(backup.newest?.moment_ms), Size: bytes(backup.newest?.bytes), Oldest: time(backup.oldest?.moment_ms),
      Pinned: count(stored?.filter((one) => one.pinned).length), Partial: count(stored?.filter((one) => one.partial).length),
      Damaged: count(stored?.filter((one) => one.damage).length),
      "Excluded topics": count(backup.excluded_topics.length), "Last verification": ago(backup.verified_at_ms ?? undefined),
    });
    fill(notes, listed([...status.down_brokers.map((id) => `broker ${id} is down, so its uploads and problems are not shown`), ...status.remarks,
      ...status.restoring.map((name) => `the topic ${name} is being restored from a backup`), ...status.brokers.flatMap((one) => one.notes)]));
  }

  return stack(h("h1", {}, "Storage"), problems, panel(place, { command: "ottla remote status", pause: 3000 }, look, about, details));
}
