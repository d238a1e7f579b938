/** Generates shell completion scripts. The scripts are static, because starting denamo on each Tab would be slow. */

import type { Command } from "./common/command.ts";

export const SHELLS = ["bash", "zsh", "fish"] as const;

export type Shell = typeof SHELLS[number];

/** The values that an argument accepts: one of these words, a path, or any text. */
type ArgumentValues = readonly string[] | "path" | "text";

/** An argument of a command: a flag or a positional argument. */
interface Argument {
  /** The spellings of a flag, such as `-p` and `--port`. Empty for a positional argument. */
  readonly spellings: readonly string[];
  readonly help: string;
  readonly placeholder: string;
  readonly values: ArgumentValues;
  readonly isRepeatable?: boolean;
}

type CompletionEntry = ReturnType<typeof describeCommand>;

/** A word that the user can type next, with its description. */
type Choice = readonly [word: string, help: string];

const PATHS: ReadonlySet<string> = new Set(["FILE", "PATH", "DIR", "DIRECTORY", "BACKUP"]);

export function completionScript(shell: Shell, commands: readonly Command[]): string {
  const entries = commands.map((command) => describeCommand(command, commands));
  return { bash, zsh, fish }[shell](entries, groupCommands(commands));
}

/** Maps each command group, such as `storage`, to its subcommands. The key "" maps to the top-level commands. */
function groupCommands(commands: readonly Command[]): Map<string, Choice[]> {
  const groups = new Map<string, Choice[]>([["", []]]);
  for (const [first, some] of Map.groupBy(commands, ({ name }) => name.split(" ")[0]!)) {
    const actions = some.map(({ name, summary }): Choice => [name.slice(first.length + 1), summary]);
    const isGroup = actions[0]![0] !== "";
    if (isGroup) groups.set(first, actions);
    const help = isGroup ? `${first} ${actions.map(([action]) => action).join(", ")}` : actions[0]![1];
    groups.get("")!.push([first, help]);
  }
  return groups;
}

function describeCommand({ name, flags, words = [] }: Command, commands: readonly Command[]) {
  const argument = (spellings: readonly string[], help: string, placeholder: string): Argument => (
    { spellings, help, placeholder, values: valuesOf(placeholder, commands) }
  );
  return {
    name,
    flags: [
      ...Object.entries(flags).map(([flag, { short, help, kind, isRepeatable = false }]): Argument => ({
        ...argument([...(short === undefined ? [] : [`-${short}`]), `--${flag}`], help, kind.placeholder),
        isRepeatable,
      })),
      argument(["-h", "--help"], "Show help", ""),
    ],
    words: words.map((word) => argument([], "", word.replace(/[[\]]/g, ""))),
  };
}

/** The completions for a placeholder in the help text: for `always|never|MS`, these are `always` and `never`. */
function valuesOf(placeholder: string, commands: readonly Command[]): ArgumentValues {
  if (placeholder === "COMMAND") return [...new Set(commands.map(({ name }) => name.split(" ")[0]!))];
  if (PATHS.has(placeholder)) return "path";
  const words = placeholder.replace(",…", "").split("|");
  const values = words.filter((word) => word !== "" && word === word.toLowerCase());
  return values.length === 0 ? "text" : values;
}

function isFree({ values }: Argument): boolean {
  return values === "text";
}

/** Quote a text, so that a POSIX shell reads it as one word. */
export function quoted(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}

// --- bash --------------------------------------------------------------------------------------------------------

function bash(entries: readonly CompletionEntry[], groups: ReadonlyMap<string, readonly Choice[]>): string {
  const words = (values: readonly string[]) => `words=${quoted(values.join(" "))}`;
  const offer = ({ values }: Argument) => values === "path" ? "paths=yes" : words(values as string[]);
  const beginnings = [...groups].map(([group, choices]) =>
    `    ${quoted(`${group} `)}) ${words(choices.map(([word]) => word))} ;;`
  );
  const commands = entries.map(({ name, flags, words: others }) => {
    const valued = flags.filter(({ placeholder }) => placeholder !== "");
    const pattern = (some: readonly Argument[]) => some.flatMap(({ spellings }) => spellings).join("|");
    const free = pattern(valued.filter(isFree));
    const long = words(flags.map(({ spellings }) => spellings.at(-1)!));
    const other = others.find((word) => !isFree(word));
    return [
      `    ${quoted(`${name} `)}*)`,
      `      case $flag in`,
      ...free === "" ? [] : [`        ${free}) ;;`],
      ...valued.filter((flag) => !isFree(flag)).map((flag) =>
        `        ${pattern([flag])}) ${offer(flag)} ;;`
      ),
      other === undefined
        ? `        *) ${long} ;;`
        : `        *) if [[ $word == -* ]]; then ${long}; else ${offer(other)}; fi ;;`,
      `      esac ;;`,
    ].join("\n");
  });
  return `# Completes denamo in bash. To use it, add this line to ~/.bashrc: source <(denamo completions bash)
_denamo() {
  local word=\${COMP_WORDS[COMP_CWORD]} flag=\${COMP_WORDS[COMP_CWORD - 1]} words= paths= IFS=' '
  # Bash splits --flag=value into three words.
  [[ $word == '=' ]] && word=
  [[ $flag == '=' ]] && flag=\${COMP_WORDS[COMP_CWORD - 2]}
  case "\${COMP_WORDS[*]:1:COMP_CWORD - 1} " in
${[...beginnings, ...commands].join("\n")}
  esac
  if [[ $paths ]]; then
    compopt -o filenames 2>/dev/null
    IFS=$'\\n' COMPREPLY=($(compgen -f -- "$word"))
  else
    IFS=$' \\n' COMPREPLY=($(compgen -W "$words" -- "$word"))
  fi
}
complete -F _denamo denamo
`;
}

// --- zsh ---------------------------------------------------------------------------------------------------------

function zsh(entries: readonly CompletionEntry[], groups: ReadonlyMap<string, readonly Choice[]>): string {
  /** Format the `:message:action` part of a zsh `_arguments` spec, which tells zsh how to complete a value. */
  const value = ({ placeholder, values }: Argument) => {
    const action = values === "path" ? "_files" : values === "text" ? " " : `(${values.join(" ")})`;
    return `:${escaped(placeholder)}:${action}`;
  };
  const escaped = (text: string) => text.replace(/[\\:[\]]/g, "\\$&");
  const specification = (flag: Argument) => {
    const { spellings, help, placeholder } = flag;
    const rest = `[${escaped(help)}]${placeholder === "" ? "" : value(flag)}`;
    return spellings.map((spelling) => {
      const separator = spelling.startsWith("--") ? "=" : "+";
      const end = placeholder === "" ? "" : separator;
      const excluded = flag.isRepeatable ? "*" : `(${spellings.join(" ")})`;
      return quoted(`${excluded}${spelling}${end}${rest}`);
    }).join(" ");
  };
  const beginnings = [...groups].map(([group, choices]) => {
    const described = choices.map(([word, help]) => `        ${quoted(`${word}:${help}`)}\n`).join("");
    return `    ${quoted(group)})
      choices=(
${described}      )
      _describe command choices
      return ;;`;
  });
  const commands = entries.map(({ name, flags, words }) => {
    const length = name.split(" ").length;
    const specifications = [
      ...flags.map(specification),
      ...words.map((word, index) => quoted(`${index + 1}${value(word)}`)),
    ];
    return `    ${quoted(`${name} `)}*)
      shift ${length} words; (( CURRENT -= ${length} ))
      _arguments -s ${specifications.join(" \\\n        ")} ;;`;
  });
  return `#compdef denamo
# Completes denamo in zsh. To use it, add this line to ~/.zshrc, below compinit: source <(denamo completions zsh)
_denamo() {
  local -a choices
  local typed="\${(j: :)words[2,CURRENT-1]}"
  case "$typed" in
${beginnings.join("\n")}
  esac
  case "$typed " in
${commands.join("\n")}
  esac
}
# If zsh has loaded this file by itself, because it is in fpath, complete now.
if [[ $funcstack[1] == _denamo ]]; then _denamo "$@"; else compdef _denamo denamo; fi
`;
}

// --- fish --------------------------------------------------------------------------------------------------------

function fish(entries: readonly CompletionEntry[], groups: ReadonlyMap<string, readonly Choice[]>): string {
  const quoted = (text: string) => `'${text.replace(/[\\']/g, "\\$&")}'`;
  const offer = ({ values }: Argument) =>
    values === "path" ? "-F" : values === "text" ? "-f" : `-f -a ${quoted(values.join(" "))}`;
  const lines = [...groups].flatMap(([group, choices]) =>
    choices.map(([word, help]) =>
      `complete -c denamo -n ${quoted(`__denamo_typed ${group}`.trimEnd())} -a ${word} -d ${quoted(help)}`
    )
  );
  for (const { name, flags, words } of entries) {
    const condition = `complete -c denamo -n ${quoted(`__denamo_runs ${name}`)}`;
    for (const flag of flags) {
      const { spellings, help, placeholder } = flag;
      const names = spellings.map((spelling) =>
        spelling.startsWith("--") ? `-l ${spelling.slice(2)}` : `-s ${spelling.slice(1)}`
      );
      const value = placeholder === "" ? "" : ` -r ${offer(flag)}`;
      lines.push(`${condition} ${names.join(" ")}${value} -d ${quoted(help)}`);
    }
    const other = words.find((word) => !isFree(word));
    if (other !== undefined) lines.push(`${condition} ${offer(other)}`);
  }
  return `# Completes denamo in fish. To use it: denamo completions fish > ~/.config/fish/completions/denamo.fish
function __denamo_typed -d 'Whether these words, and no others, stand between denamo and the cursor'
    set -l typed (commandline -opc)
    set -e typed[1]
    test "$typed" = "$argv"
end
function __denamo_runs -d 'Whether the command line begins with this command'
    set -l typed (commandline -opc)
    set -e typed[1]
    string match -q -- "$argv *" "$typed "
end
complete -c denamo -f
${lines.join("\n")}
`;
}
