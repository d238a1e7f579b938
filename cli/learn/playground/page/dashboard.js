/** The code that the playground reuses from the dashboard. */

export { html, render, useEffect, useMemo, useRef, useState } from "../../../../net/http/page/preact.js";
export { useEscape, watchKeyboard } from "../../../../net/http/page/controls.js";
export { Mark } from "../../../../net/http/page/ring.js";
export { bandPath, point, SIDE } from "../../../../net/http/page/ring_shape.js";
export { counted } from "../../../../net/http/page/words.js";
