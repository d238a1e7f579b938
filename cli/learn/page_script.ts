/** The script of an experiment's page. It is a string, because JSR refuses text imports. */
export const SCRIPT = `
// Shows one step at a time. The buttons and the arrow keys go from step to step.
const steps = [...document.querySelectorAll("section")];
const [back, next] = [document.getElementById("back"), document.getElementById("next")];
let at = 0;

function show(step) {
  at = Math.max(0, Math.min(steps.length - 1, step));
  for (const [index, section] of steps.entries()) section.hidden = index !== at;
  document.getElementById("place").textContent = \`\${at + 1} of \${steps.length}\`;
  const guess = document.querySelector("input:checked")?.value;
  const isRight = guess === document.getElementById("answer").dataset.right;
  document.getElementById("verdict").textContent = guess ? \`You guessed \${isRight ? "right" : guess}. \` : "";
  back.disabled = at === 0;
  next.disabled = at === steps.length - 1;
}

back.onclick = () => show(at - 1);
next.onclick = () => show(at + 1);
addEventListener("keydown", (event) => {
  const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key];
  if (by === undefined || event.altKey || event.metaKey) return;
  event.preventDefault(); // the key would also change the guess
  show(at + by);
});
document.querySelector("nav").hidden = false;
document.querySelector("summary").hidden = true;
document.querySelector("details").open = true;
show(0);
`;
