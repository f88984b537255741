// Deleted topics that the cluster still keeps.

import { run, user } from "../api.js";
import { destroyer, dialog } from "../dialog.js";
import { button, h, href, panel } from "../dom.js";
import { field } from "../form.js";
import { count, time } from "../format.js";
import { table } from "../table.js";

/** @import { Place } from "../dom.js" */
/** @import { DeletedTopic } from "../reports" */

/** @param {DeletedTopic} deleted */
function restore({ topic, topic_id: id }) {
  const fields = [h("p", {}, "The topic comes back with its messages and settings. If its name has been taken meanwhile, enter another."), field("Name", "name", { value: topic, required: true })];
  dialog({ title: `Restore ${topic}`, action: "Restore", flags: { "--as": 'the field "Name"' } }, fields, async (value, { change }) => {
    await change("topic restore", [topic], { id, as: value("name") !== topic && value("name") });
    location.hash = href("topics", value("name"));
  });
}

/** @param {DeletedTopic} deleted */
const actions = (deleted) => [
  button("Restore", () => restore(deleted)),
  " ",
  destroyer("Purge", `Purge the deleted topic ${deleted.topic}? You cannot restore it afterwards.`, ["topic purge", [deleted.topic], { id: deleted.topic_id }]),
];

/**
 * The panel stays hidden until there is such a topic, or the list cannot be loaded.
 * @param {Place} place
 */
export function deletedTopics(place) {
  const list = table((/** @type {DeletedTopic} */ one) => one.topic_id, [
    { title: "Deleted topic", value: (one) => one.topic },
    { title: "Partitions", value: (one) => one.partitions, number: count, wide: true },
    { title: "Deleted at", value: (one) => one.deleted_at_ms, number: time, wide: true },
    { title: "Kept until", value: (one) => one.kept_until_ms, number: time },
    { title: "", show: (one) => user.may_change && actions(one) },
  ], { empty: "", page: 20 });
  const node = panel(place, { title: "Recently deleted", command: "ottla topic deleted", pause: 10_000 }, async () => {
    const { topics: kept } = await run("topic deleted").catch((error) => {
      node.hidden = false;
      throw error;
    });
    list.set(kept);
    node.hidden = kept.length === 0;
  }, list.node);
  node.hidden = true;
  return node;
}
