/**
 * The changes that mutation testing makes, as a plugin of `deno lint`. Deno's own parser finds the places, so the
 * project needs no other one. The plugin reports every change as a diagnostic whose message is the change as JSON.
 *
 * StrykerJS was considered first. It cannot remove calls, drop an `await` or skip elements of a loop, and it takes
 * no further kinds of change. Its command runner runs every test for every change.
 */

/** One change of a source. */
export interface Mutation {
  /** The change in words. */
  readonly label: string;
  /** The function around it; empty outside of functions. */
  readonly inside: string;
  /** The first character that is replaced. */
  readonly start: number;
  /** The character after the last one that is replaced; `start` where text is only inserted. */
  readonly end: number;
  /** The text that takes its place. */
  readonly text: string;
  /** Whether the text is a statement, and not an expression. */
  readonly isStatement: boolean;
}

/** For each comparison, the one for which it is most easily mistaken. */
const MISTAKEN: Readonly<Record<string, string>> = {
  "<": "<=",
  "<=": "<",
  ">": ">=",
  ">=": ">",
  "===": "!==",
  "!==": "===",
  "==": "!=",
  "!=": "==",
};

/** Statements after which nothing more of their block runs. */
const JUMPS = ["ReturnStatement", "ThrowStatement", "BreakStatement", "ContinueStatement"];

/** Calls that write a log line. Removing them does not change any data. */
const LOGS = /\blog\.\w+$/;

const LABEL_LENGTH = 160;

const plugin: Deno.lint.Plugin = {
  name: "mutate",
  rules: {
    change: {
      create(context) {
        const { text: source } = context.sourceCode;
        const textOf = (node: Deno.lint.Node) => context.sourceCode.getText(node);
        const report = (node: Deno.lint.Node, change: Omit<Mutation, "inside">) => {
          const message = JSON.stringify({
            ...change,
            label: onOneLine(change.label),
            inside: nameAround(node),
          });
          context.report({ node, message });
        };
        const replace = (node: Deno.lint.Node, text: string, label = `${textOf(node)} → ${text}`) =>
          report(node, { label, start: node.range[0], end: node.range[1], text, isStatement: false });
        const replaceStatement = (node: Deno.lint.Node, text: string, label: string) =>
          report(node, { label, start: node.range[0], end: node.range[1], text, isStatement: true });

        /** Negate a condition. Equalities are left out, because another change negates them already. */
        const swap = (test: Deno.lint.Expression) => {
          const isEquality = test.type === "BinaryExpression" && /^[!=]==?$/.test(test.operator);
          if (!isEquality) replace(test, `!(${textOf(test)})`);
        };
        /** End a loop after its first round. */
        const endEarly = (node: { readonly body: Deno.lint.Statement | null } & Deno.lint.Node) => {
          const { body } = node;
          if (body?.type !== "BlockStatement" || JUMPS.includes(body.body.at(-1)?.type ?? "")) return;
          const end = body.range[1] - 1;
          const label = `${source.slice(node.range[0], body.range[0])}: ends after the first round`;
          report(node, { label, start: end, end, text: "break;", isStatement: true });
        };

        return {
          BinaryExpression(node) {
            const other = MISTAKEN[node.operator];
            if (!other) return;
            // Replace only the operator, because the text of an operand lacks its parentheses.
            const at = source.indexOf(node.operator, node.left.range[1]);
            const text = source.slice(node.range[0], at) + other +
              source.slice(at + node.operator.length, node.range[1]);
            replace(node, text, `${textOf(node)} → ${textOf(node.left)} ${other} ${textOf(node.right)}`);
          },
          LogicalExpression(node) {
            if (node.operator !== "??") replace(node, textOf(node.left));
          },
          ConditionalExpression(node) {
            swap(node.test);
          },
          IfStatement({ test, consequent, alternate }) {
            const last = consequent.type === "BlockStatement" ? consequent.body.at(-1) : consequent;
            const isGuard = alternate === null && JUMPS.includes(last?.type ?? "");
            if (isGuard) replace(test, "false");
            else swap(test);
          },
          ExpressionStatement(node) {
            const { expression } = node;
            const isAwaited = expression.type === "AwaitExpression";
            const call = isAwaited ? expression.argument : expression;
            if (isAwaited) replaceStatement(node, `${textOf(call)};`, `no await: ${textOf(node)}`);
            if (call.type !== "CallExpression" || call.callee.type === "Super") return;
            if (!LOGS.test(textOf(call.callee))) replaceStatement(node, "", `removed: ${textOf(node)}`);
          },
          ForOfStatement(node) {
            if (node.await) return endEarly(node);
            const { left, right } = node;
            const loop = `for (${textOf(left)} of ${textOf(right)})`;
            replace(right, `Iterator.from(${textOf(right)}).drop(1)`, `${loop}: skips the first`);
            replace(right, `Iterator.from(${textOf(right)}).take(1)`, `${loop}: ends after the first`);
          },
          ForStatement: endEarly,
          WhileStatement: endEarly,
          DoWhileStatement: endEarly,
        };
      },
    },
  },
};

export default plugin;

function onOneLine(text: string): string {
  const line = text.replaceAll(/\s+/g, " ");
  return line.length > LABEL_LENGTH ? `${line.slice(0, LABEL_LENGTH - 1)}…` : line;
}

/** The name of the innermost function around a node that has one. */
function nameAround(node: Deno.lint.Node): string {
  const parentOf = (node: Deno.lint.Node) => (node as { readonly parent?: Deno.lint.Node }).parent;
  for (let at: Deno.lint.Node | undefined = node; at; at = parentOf(at)) {
    const named = at.type === "FunctionDeclaration"
      ? at.id
      : at.type === "MethodDefinition" || at.type === "PropertyDefinition"
      ? at.key
      : at.type === "VariableDeclarator" && at.init?.type === "ArrowFunctionExpression"
      ? at.id
      : null;
    if (named?.type === "Identifier") return named.name;
    if (named?.type === "PrivateIdentifier") return `#${named.name}`;
  }
  return "";
}
