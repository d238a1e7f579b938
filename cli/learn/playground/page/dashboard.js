/** Everything that the playground reuses from the dashboard, apart from `theme.css`. */

export { html, render, useEffect, useMemo, useRef, useState } from "../../../../net/http/page/preact.js";
export { Mark } from "../../../../net/http/page/ring.js";
export { bandPath, point, SIDE } from "../../../../net/http/page/ring_shape.js";
export { counted } from "../../../../net/http/page/words.js";
