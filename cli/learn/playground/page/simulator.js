/** Calls the methods of `worker.ts`. The worker's code is embedded in the page, so loading it needs no request. */

const url = URL.createObjectURL(
  new Blob([document.getElementById("worker").textContent], { type: "text/javascript" }),
);

export class Simulator {
  onProgress = () => {};
  #worker = null;
  #waiting = [];

  call(method, argument) {
    this.#worker ??= this.#start();
    this.#worker.postMessage({ method, argument });
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }));
  }

  /** Abandons the calls that are in flight. Their promises never settle. */
  cancel() {
    if (this.#waiting.splice(0).length === 0) return;
    this.#worker.terminate();
    this.#worker = null;
  }

  #start() {
    const worker = new Worker(url);
    worker.onerror = ({ message }) => this.#waiting.forEach(({ reject }) => reject(new Error(message)));
    worker.onmessage = ({ data }) => {
      if (worker !== this.#worker) return;
      if ("progress" in data) this.onProgress(data.progress);
      else if ("error" in data) this.#waiting.shift().reject(data.error);
      else this.#waiting.shift().resolve(data.result);
    };
    return worker;
  }
}
