/** The style sheet of an experiment's page. It is a string, because JSR refuses text imports. */
export const STYLE = `
:root {
  color-scheme: light dark;
  --page: #ffffff;
  --ink: #1c2128;
  --faint: #68727f;
  --rule: #c3cad3;
  --box: #f6f8fa;
  --good: #1a7f37;
  --bad: #d1182b;
  --value0: #0b63d1;
  --value1: #c2410c;
  --value2: #7a3fc4;
  --value3: #0f766e;
  --value4: #a16207;
}

@media (prefers-color-scheme: dark) {
  :root {
    --page: #0f1318;
    --ink: #e4e9ef;
    --faint: #93a0ae;
    --rule: #3b4551;
    --box: #1a2129;
    --good: #46c268;
    --bad: #ff6b75;
    --value0: #6db0ff;
    --value1: #ff9d6b;
    --value2: #c4a1ff;
    --value3: #4fd1c5;
    --value4: #e5bd3c;
  }
}

body {
  max-width: 1100px;
  margin: 0 auto;
  padding: 16px 20px 80px;
  background: var(--page);
  color: var(--ink);
  font: 16px/1.5 system-ui, sans-serif;
}

h1 {
  margin: 0;
  font-size: 24px;
}

h2 {
  margin: 24px 0 8px;
  font-size: 19px;
}

h3 {
  margin: 0 0 6px;
  color: var(--faint);
  font-size: 15px;
  text-align: center;
}

header p,
section > p {
  max-width: 75ch;
  margin: 6px 0;
}

label {
  display: block;
  max-width: 60ch;
  margin: 8px 0;
  padding: 8px 12px;
  border: 1px solid var(--rule);
  border-radius: 8px;
  cursor: pointer;
}

#answer {
  margin-top: 16px;
  font-weight: 600;
}

.faint,
svg .faint {
  color: var(--faint);
  fill: var(--faint);
}

.columns {
  display: grid;
  grid-template-columns: repeat(auto-fit, minmax(300px, 1fr));
  gap: 16px;
}

article {
  min-width: 0;
  padding: 10px 12px;
  border: 1px solid var(--rule);
  border-radius: 8px;
}

svg {
  width: 100%;
}

svg text {
  fill: var(--ink);
  font-size: 12.5px;
  text-anchor: middle;
}

.node rect {
  fill: var(--box);
  stroke: var(--rule);
}

.node .name {
  font-weight: 600;
}

.node.down {
  opacity: 0.5;
}

.node.down rect {
  stroke-dasharray: 4 3;
}

svg .value0 {
  fill: var(--value0);
}

svg .value1 {
  fill: var(--value1);
}

svg .value2 {
  fill: var(--value2);
}

svg .value3 {
  fill: var(--value3);
}

svg .value4 {
  fill: var(--value4);
}

svg .client {
  font-weight: 600;
}

.arrow polygon {
  fill: var(--faint);
}

.arrow polyline {
  stroke: var(--faint);
  stroke-width: 1.5;
}

.arrow text {
  font-size: 11px;
}

.arrow rect {
  fill: var(--page);
  stroke: var(--faint);
}

.arrow.lost polyline {
  stroke: var(--bad);
  stroke-dasharray: 5 4;
}

svg .arrow.lost text,
svg .arrow.lost polygon {
  fill: var(--bad);
}

.messages {
  margin: 0;
  color: var(--faint);
  font-size: 14px;
}

.calls {
  margin: 6px 0 0;
  padding: 0;
  font-size: 15px;
  list-style: none;
}

.row {
  display: grid;
  grid-template-columns: 4em 1fr 8em;
  gap: 8px;
  align-items: center;
}

.row.down {
  opacity: 0.5;
  text-decoration: line-through;
}

meter {
  width: 100%;
}

.dots {
  font: 15px/1.2 ui-monospace, monospace;
  letter-spacing: 1px;
  white-space: nowrap;
  overflow: hidden;
}

.good {
  color: var(--good);
}

.bad {
  color: var(--bad);
}

nav {
  position: fixed;
  right: 0;
  bottom: 0;
  left: 0;
  display: flex;
  gap: 16px;
  align-items: center;
  justify-content: center;
  padding: 10px;
  border-top: 1px solid var(--rule);
  background: var(--page);
}

nav[hidden] {
  display: none;
}

button {
  padding: 6px 20px;
  border: 1px solid var(--rule);
  border-radius: 6px;
  background: var(--box);
  color: var(--ink);
  font: inherit;
  cursor: pointer;
}

button:disabled {
  cursor: default;
  opacity: 0.4;
}
`;
