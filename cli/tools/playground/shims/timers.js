/**
 * Implements `setImmediate` with `scheduler.postTask`, or else with a `MessageChannel`. The simulator waits for a
 * macrotask after each event, and browsers delay `setTimeout` by 4 ms, but deliver messages without a delay.
 */

const { port1, port2 } = new MessageChannel();
const tasks = [];
port1.onmessage = () => tasks.shift()();

export function setImmediate(task) {
  if (globalThis.scheduler) {
    scheduler.postTask(task); // more direct than a message, but not available in every browser
    return;
  }
  tasks.push(task);
  port2.postMessage(null);
}
