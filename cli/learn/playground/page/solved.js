/** Remembers the solved challenges in the browser. If the browser denies storage, they last until the page closes. */

const PREFIX = "denamo playground solved ";
const solved = new Set();

export function markSolved(challenge) {
  solved.add(challenge);
  withStorage((storage) => storage.setItem(PREFIX + challenge, "yes"));
}

export function wasSolved(challenge) {
  return solved.has(challenge) || withStorage((storage) => storage.getItem(PREFIX + challenge)) === "yes";
}

function withStorage(use) {
  try {
    return use(localStorage);
  } catch {
    return null;
  }
}
