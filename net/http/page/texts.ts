/**
 * Imports the files of the dashboard as text, so that the program serves them without a disk. The registry JSR refuses
 * text imports (https://github.com/jsr-io/jsr/issues/1478), so `cli/tools/publish.ts` inlines the texts.
 */

export { default as preact } from "htm/preact/standalone" with { type: "text" };
export { default as uplot } from "uplot/dist/uPlot.iife.min.js" with { type: "text" };
export { default as uplotCss } from "uplot/dist/uPlot.min.css" with { type: "text" };
export { default as advice } from "./advice.js" with { type: "text" };
export { default as api } from "./api.js" with { type: "text" };
export { default as charts } from "./charts.js" with { type: "text" };
export { default as icon } from "./icon.svg" with { type: "text" };
export { default as keys } from "./keys.js" with { type: "text" };
export { default as main } from "./main.js" with { type: "text" };
export { default as members } from "./members.js" with { type: "text" };
export { default as incompatibilities } from "./incompatibilities.js" with { type: "text" };
export { default as css } from "./page.css" with { type: "text" };
export { default as page } from "./page.html" with { type: "text" };
export { default as ring } from "./ring.js" with { type: "text" };
export { default as ring_shape } from "./ring_shape.js" with { type: "text" };
export { default as slow } from "./slow.js" with { type: "text" };
export { default as story } from "./story.js" with { type: "text" };
export { default as theme } from "./theme.css" with { type: "text" };
export { default as top } from "./top.js" with { type: "text" };
export { default as health } from "./health.js" with { type: "text" };
export { default as words } from "./words.js" with { type: "text" };
export { default as controls } from "./controls.js" with { type: "text" };
export { default as history } from "./history.js" with { type: "text" };
export { default as lookup } from "./lookup.js" with { type: "text" };
export { default as replicas } from "./replicas.js" with { type: "text" };
export { default as source } from "./source.js" with { type: "text" };
export { default as values } from "./values.js" with { type: "text" };
export { default as plan } from "./plan.js" with { type: "text" };
