/**
 * Checks the workflows in `.github/workflows` without GitHub: they must pass actionlint, run the required tests, and
 * publish with minimal privileges.
 */

import { cpSync } from "node:fs";
import { parse } from "@std/yaml";
import { assert, assertEquals } from "../../../storage/util/testing/assert.ts";
import denoJson from "../../../deno.json" with { type: "json" };
import { TARGETS } from "../../../cli/tools/compile.ts";
import { isInstalled, ROOT, Scratch } from "../helpers/harness.ts";

const FOLDER = new URL(".github/workflows/", ROOT);
const RELEASE = Deno.readTextFileSync(new URL("release.yml", FOLDER));
const ignore = !isInstalled("actionlint");

function actionlint(paths: string[]): { code: number; text: string } {
  const args = ["-no-color", "-oneline", ...paths];
  const { code, stdout, stderr } = new Deno.Command("actionlint", { args, cwd: ROOT }).outputSync();
  return { code, text: new TextDecoder().decode(stdout) + new TextDecoder().decode(stderr) };
}

Deno.test("actionlint finds nothing wrong with the workflows", { ignore }, () => {
  const paths = Array.from(Deno.readDirSync(FOLDER), ({ name }) => `.github/workflows/${name}`);
  assert(paths.length >= 2, "the workflows were found");
  assertEquals(actionlint(paths), { code: 0, text: "" });
});

Deno.test("the release runs the smoke test with every file that deno task compile:all makes", () => {
  const files = Array.from(RELEASE.matchAll(/\{ file: ([\w.-]+),/g), ([, file]) => file);
  assertEquals(files, Object.values(TARGETS));
});

Deno.test("the release calls only tasks that exist, with the version of Deno that .ci/run tests", () => {
  const tasks = Array.from(RELEASE.matchAll(/run: deno task (\S+)/g), ([, task]) => task!);
  assert(tasks.length > 0, "tasks were found");
  assertEquals(tasks.filter((task) => !Object.hasOwn(denoJson.tasks, task)), []);
  const [, tested] = /deno@([\d.]+)/.exec(Deno.readTextFileSync(new URL(".ci/run", ROOT)))!;
  assertEquals(/DENO_VERSION: (\S+)/.exec(RELEASE)?.[1], tested);
  assertEquals(/win32-x64@([\d.]+)/.exec(Deno.readTextFileSync(new URL(".ci/windows", ROOT)))?.[1], tested);
  for (const name of ["ci.yml", "night.yml"]) {
    const versions = Deno.readTextFileSync(new URL(name, FOLDER)).match(/(?<=deno@)[\d.]+/g);
    assertEquals([...new Set(versions)], [tested], name);
  }
});

interface Job {
  readonly if?: string;
  readonly strategy?: { matrix: { runner?: string[] } };
  readonly container?: unknown;
  readonly permissions?: unknown;
  readonly steps?: readonly {
    if?: string;
    uses?: string;
    run?: string;
    env?: Record<string, unknown>;
    with?: Record<string, unknown>;
  }[];
}

function jobsOf(file: string): [string, Job][] {
  return Object.entries(
    (parse(Deno.readTextFileSync(new URL(file, FOLDER))) as { jobs: Record<string, Job> }).jobs,
  );
}

Deno.test("a job that can publish is not privileged, runs no tests, and takes no artifact that a test could replace", () => {
  const publishing = Array.from(Deno.readDirSync(FOLDER)).flatMap(({ name }) => jobsOf(name))
    .filter(([, job]) => /secrets[."]|"write"/.test(JSON.stringify(job)));
  assertEquals(publishing.map(([name]) => name).sort(), ["files", "image", "jsr", "npm", "publish"]);
  for (const [name, { container, permissions, steps = [] }] of publishing) {
    assert(container === undefined && permissions !== undefined, name);
    for (const { uses = "", run = "", with: inputs = {} } of steps) {
      assert(!/\.ci\/|task test|npx |docker (run|build)/.test(run), name);
      assert(!uses.includes("download-artifact") || "artifact-ids" in inputs, name);
    }
  }
});

Deno.test("the night tests the newest Deno 2, and the release does not wait for it", () => {
  const { steps = [] } = Object.fromEntries(jobsOf("night.yml"))["newest-deno"]!;
  assert(steps.some((step) => step.with?.["deno-version"] === "v2.x"));
  assert(steps.some(({ run = "" }) => /^deno task test --all$/m.test(run)));
  assert(!RELEASE.includes("night.yml"));
});

Deno.test("the release publishes to npm as a trusted publisher, without a stored token", () => {
  const job = Object.fromEntries(jobsOf("release.yml")).npm!;
  assertEquals(job.permissions, { "id-token": "write" });
  assert(!JSON.stringify(job).includes("secrets."));
});

Deno.test("the release needs no secret, and a rehearsal logs in to the registry but pushes nothing", () => {
  assert(!/\b(secrets|vars)\./.test(RELEASE));
  const job = Object.fromEntries(jobsOf("release.yml")).image!;
  const conditionOf = (command: string) => job.if ?? job.steps!.find(({ run }) => run?.includes(command))!.if;
  assertEquals(["docker login ghcr.io", "docker push"].map(conditionOf), [
    undefined,
    "github.event_name == 'push'",
  ]);
  assertEquals(job.permissions, { packages: "write" });
});

Deno.test(
  "the release refuses placeholders and unreleased pages, and needs no edit but the README's status",
  {
    ignore: Deno.build.os !== "linux",
  },
  () => {
    const { steps } = Object.fromEntries(jobsOf("release.yml")).manifests!;
    const script = steps!.find(({ run }) => run?.includes("README.md"))!.run!;
    const read = (path: string) => Deno.readTextFileSync(new URL(path, ROOT));
    const [, status] = /^```text\n(.*?)^```/ms.exec(read(".github/RELEASING.md"))!;
    using scratch = new Scratch();
    for (const path of ["cli", "CHANGELOG.md"]) {
      cpSync(new URL(path, ROOT), `${scratch.path}/${path}`, {
        recursive: true,
      });
    }
    Deno.writeTextFileSync(
      `${scratch.path}/README.md`,
      read("README.md").replace(/(?<=## Status\n\n).*?\n(?=\n)/s, status!),
    );
    const accepts = (path: string, addition: string) => {
      const file = `${scratch.path}/${path}`;
      const text = Deno.readTextFileSync(file);
      Deno.writeTextFileSync(file, text + addition);
      const { success } = new Deno.Command("bash", { args: ["-ec", script], cwd: scratch.path }).outputSync();
      Deno.writeTextFileSync(file, text);
      return success;
    };
    assert(accepts("README.md", ""));
    assert(!accepts("README.md", "**denamo is [not released yet](#status).**"));
    assert(!accepts("README.md", "denamo is not\npublished yet"));
    assert(!accepts("cli/docs/start/installation.md", "denamo has not been published yet"));
    assert(!accepts("cli/docs/operate/deploy.md", "denamo has not been released yet"));
    assert(!accepts("cli/docs/operate/containers.md", "ghcr.io/OWNER/denamo"));
    assert(!accepts("cli/tools/deb/nfpm.yaml", "maintainer: <maintainers@denamo.invalid>"));
  },
);

Deno.test("neither a release nor the night may skip the test of the Debian package", () => {
  for (const file of ["ci.yml", "night.yml"]) {
    const steps = jobsOf(file).flatMap(([, { steps = [] }]) => steps);
    assert(steps.find(({ run }) => run?.includes("--night"))?.env?.REQUIRE_PACKAGE_TEST, file);
  }
});

Deno.test("every change and every night audit the dependencies", () => {
  for (const file of ["ci.yml", "night.yml"]) {
    assert(
      jobsOf(file).some(([, { steps }]) => steps?.some(({ run = "" }) => /deno\S* audit/.test(run))),
      file,
    );
  }
});

Deno.test("every change runs the README's two commands on Linux, macOS and Windows", () => {
  const { strategy, steps = [] } = Object.fromEntries(jobsOf("ci.yml")).readme ?? {};
  assertEquals(strategy?.matrix.runner?.map((name) => name.split("-")[0]), ["ubuntu", "macos", "windows"]);
  const commands = Deno.readTextFileSync(new URL("README.md", ROOT)).match(/^npx .* task \w+/gm) ?? [];
  assertEquals(commands.map((command) => steps.some(({ run }) => run?.includes(command))), [true, true]);
});
