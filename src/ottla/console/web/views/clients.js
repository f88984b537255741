// Who is connected, and the metrics that clients push about themselves.

import { run } from "../api.js";
import { h, panel, stack } from "../dom.js";
import { bytes, count } from "../format.js";
import { table } from "../table.js";

/** @import { Place } from "../dom.js" */
/** @import { Client, Instance } from "../reports" */

/** @param {Place} place */
export function clients(place) {
  const connected = table((/** @type {Client} */ one) => JSON.stringify([one.client_id, one.principal, one.host]), [
    { title: "Client id", value: (one) => one.client_id },
    { title: "User", value: (one) => one.principal, wide: true },
    { title: "Host", value: (one) => one.host, wide: true },
    { title: "Requests/s", value: (one) => one.requests, number: count },
    { title: "In/s", value: (one) => one.bytes_in, number: bytes },
    { title: "Out/s", value: (one) => one.bytes_out, number: bytes },
  ], { empty: "No client is connected.", filter: "Filter clients" });
  const pushed = table((/** @type {{ of: Instance, series: string, value: number }} */ one) => `${one.of.instance_id} ${one.series}`, [
    { title: "Client id", value: (one) => one.of.client_id },
    { title: "Software", value: (one) => one.of.software, wide: true },
    { title: "Metric", value: (one) => one.series },
    { title: "Value", value: (one) => one.value, number: count },
  ], { empty: "No client pushes metrics. Subscribe to them with ottla client-metrics set.", filter: "Filter by client or metric", page: 50 });
  return stack(
    h("h1", {}, "Clients"),
    panel(place, { command: "ottla top clients" }, async () => {
      const { clients: all = [], warnings } = await run("top", ["clients"]);
      connected.set(all);
      return warnings;
    }, connected.node),
    panel(place, { title: "Metrics that clients push", command: "ottla top client-metrics", pause: 5000 }, async () => {
      const { client_metrics: all = [], warnings } = await run("top", ["client-metrics"]);
      const series = (/** @type {Instance["metrics"][number]} */ { name, labels }) => [name, ...Object.entries(labels).map((label) => label.join("="))].join(" ");
      pushed.set(all.flatMap((of) => of.metrics.map((metric) => ({ of, series: series(metric), value: metric.value }))));
      return warnings;
    }, pushed.node),
  );
}
