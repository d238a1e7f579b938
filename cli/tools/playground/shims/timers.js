/** The simulator waits for a macrotask after each event. A browser delays `setTimeout` by 4 ms, but no message. */

const { port1, port2 } = new MessageChannel();
const tasks = [];
port1.onmessage = () => tasks.shift()();

export function setImmediate(task) {
  if (globalThis.scheduler) {
    scheduler.postTask(task); // not every browser has this direct way
    return;
  }
  tasks.push(task);
  port2.postMessage(null);
}
