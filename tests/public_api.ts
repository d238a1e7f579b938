/**
 * Describes the types of the public API as text.
 *
 * `deno doc` shows types as they are written, so an internal alias hides its members: an error code could be renamed
 * unnoticed. Here the compiler resolves each type. Only public, unstable and built-in types keep their names.
 */

import { join } from "node:path";
import ts from "typescript";
import denoJson from "../deno.json" with { type: "json" };
import { assert } from "../storage/util/testing/assert.ts";

const ENTRIES = Object.entries(denoJson.exports)
  .map(([name, file]) => ({ name, path: join(import.meta.dirname!, "..", file) }));

const program = ts.createProgram(ENTRIES.map(({ path }) => path), {
  strict: true,
  exactOptionalPropertyTypes: true,
  module: ts.ModuleKind.Preserve,
  target: ts.ScriptTarget.ESNext,
  lib: ["lib.esnext.d.ts", "lib.webworker.d.ts"],
  types: [],
});
const checker = program.getTypeChecker();
const publicSymbols = new Set(ENTRIES.flatMap(({ path }) => exportsOf(path).map(resolve)));

/** Returns a line for each export of each entry point, such as `./client GetResult`. */
export function listExports(): string[] {
  return ENTRIES.flatMap(({ name, path }) => exportsOf(path).map((symbol) => `${name} ${symbol.name}`))
    .sort();
}

/** Returns the declaration of each export, with a line for each member, including inherited ones. */
export function listDeclarations(): string[] {
  return [...publicSymbols].map(showDeclaration).sort();
}

function exportsOf(path: string): ts.Symbol[] {
  const module = checker.getSymbolAtLocation(program.getSourceFile(path)!)!;
  return checker.getExportsOfModule(module)
    .filter((symbol: ts.Symbol) => resolve(symbol).declarations!.some(isCovered));
}

function resolve(symbol: ts.Symbol): ts.Symbol {
  return symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

function isBuiltIn(declaration: ts.Declaration): boolean {
  return program.isSourceFileDefaultLibrary(declaration.getSourceFile());
}

/** Whether Semantic Versioning covers the declaration. */
function isCovered(declaration: ts.Declaration): boolean {
  if (isBuiltIn(declaration)) return false;
  if (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.Private) return false;
  if (ts.getNameOfDeclaration(declaration)?.kind === ts.SyntaxKind.PrivateIdentifier) return false;
  return !ts.getJSDocTags(declaration).some((tag: ts.JSDocTag) => tag.tagName.text === "ignore");
}

function keepsName(symbol: ts.Symbol): boolean {
  if (symbol.flags & ts.SymbolFlags.TypeLiteral) return false; // such as the result of `Omit`
  return publicSymbols.has(symbol) || !symbol.declarations!.some(isCovered);
}

function showDeclaration(symbol: ts.Symbol): string {
  const valueType = checker.getTypeOfSymbol(symbol);
  if (symbol.flags & ts.SymbolFlags.Function) {
    // Shown as it is written, because this compiler does not know types such as `Deno.Kv`.
    const { parameters, type } = symbol.valueDeclaration as ts.FunctionDeclaration;
    const shown = parameters.map((parameter: ts.ParameterDeclaration) =>
      parameter.type!.getText() + (parameter.initializer ? " (optional)" : "")
    );
    return `function ${symbol.name}(${shown.join(", ")}): ${type!.getText()}`;
  }
  if (!(symbol.flags & ts.SymbolFlags.Type)) {
    // The value of `VERSION` changes with each release.
    return `const ${symbol.name}: ${show(checker.getBaseTypeOfLiteralType(valueType))}`;
  }
  const declaration = symbol.declarations![0] as ts.InterfaceDeclaration;
  const name = symbol.name + showTypeParameters(declaration.typeParameters);
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  if (!type.isClassOrInterface()) return `type ${name} = ${expand(type)}`;
  const bases = checker.getBaseTypes(type)
    .filter((base: ts.Type) => base.symbol && keepsName(base.symbol))
    .map((base: ts.Type) => ` extends ${show(base)}`).join("");
  if (!(symbol.flags & ts.SymbolFlags.Class)) return `interface ${name}${bases} ${block(membersOf(type))}`;
  const statics = membersOf(valueType).map((member) => `static ${member}`);
  return `class ${name}${bases} ${block([...statics, ...membersOf(type)])}`;
}

function show(type: ts.Type): string {
  const { aliasSymbol: alias, aliasTypeArguments = [] } = type;
  if (alias === undefined) return expand(type);
  // Generic aliases of the language, such as `Omit`, are resolved.
  const isNamed = aliasTypeArguments.length > 0 ? publicSymbols.has(alias) : keepsName(alias);
  return isNamed ? alias.name + angled(aliasTypeArguments.map(show)) : expand(type);
}

function expand(type: ts.Type): string {
  if (type.flags & ts.TypeFlags.Any) assert(type === checker.getAnyType(), "a public type is unresolved");
  if (type.isUnion()) return showUnion(type.types);
  if (type.isIntersection()) return type.types.map(show).join(" & ");
  if (!(type.flags & ts.TypeFlags.Object)) return checker.typeToString(type);
  if (checker.isTupleType(type)) return showTuple(type as ts.TupleTypeReference);
  if (keepsName(type.symbol)) return type.symbol.name + angled(argumentsOf(type));
  const members = membersOf(type);
  const isFunction = members.length === 1 && type.getCallSignatures().length > 0;
  return isFunction ? `(${members[0]})` : block(members);
}

function argumentsOf(type: ts.Type): string[] {
  const reference = type as ts.TypeReference;
  const count = reference.target?.typeParameters?.length; // the compiler may append the type of `this`
  return count ? checker.getTypeArguments(reference).slice(0, count).map(show) : [];
}

function showUnion(types: readonly ts.Type[]): string {
  const variants = new Set(types.map(show));
  if (variants.has("true") && variants.has("false")) {
    variants.delete("true");
    variants.delete("false");
    variants.add("boolean");
  }
  const sorted = [...variants].sort();
  return sorted.length > 8 ? `(${indented(sorted.map((variant) => `| ${variant}`))})` : sorted.join(" | ");
}

function showTuple(type: ts.TupleTypeReference): string {
  const { elementFlags, readonly } = type.target;
  const elements = argumentsOf(type).map((element, at) => {
    if (elementFlags[at] === ts.ElementFlags.Required) return element;
    return elementFlags[at] === ts.ElementFlags.Optional ? `${element}?` : `...Array<${element}>`;
  });
  return `${readonly ? "readonly " : ""}[${elements.join(", ")}]`;
}

function membersOf(type: ts.Type): string[] {
  const properties = type.getProperties()
    .filter((property: ts.Symbol) => property.declarations?.some(isCovered) ?? property.name !== "prototype");
  return [
    ...showSignatures(type.getCallSignatures()),
    ...showSignatures(type.getConstructSignatures()).map((signature) => `new ${signature}`),
    ...checker.getIndexInfosOfType(type)
      .map((index: ts.IndexInfo) => `[${show(index.keyType)}]: ${show(index.type)}`),
    ...properties.map(showProperty).sort(),
  ];
}

function showProperty(property: ts.Symbol): string {
  const { flags, declarations: [declaration] = [] } = property;
  const isGetter = (flags & ts.SymbolFlags.Accessor) === ts.SymbolFlags.GetAccessor;
  const modifiers = declaration ? ts.getCombinedModifierFlags(declaration) : 0;
  const prefix = isGetter || modifiers & ts.ModifierFlags.Readonly ? "readonly " : "";
  const name = prefix + checker.symbolToString(property);
  const type = checker.getTypeOfSymbol(property);
  if (!(flags & ts.SymbolFlags.Optional)) return `${name}: ${show(type)}`;
  // The compiler adds a special `undefined` for a missing property. Only a declared one may be passed.
  const variants = (type.isUnion() ? type.types : [type]).filter((variant: ts.Type) =>
    !(variant.flags & ts.TypeFlags.Undefined) || variant === checker.getUndefinedType()
  );
  return `${name}?: ${showUnion(variants)}`;
}

function showSignatures(signatures: readonly ts.Signature[]): string[] {
  return signatures.filter(({ declaration }) => declaration && isCovered(declaration)).map((signature) => {
    const generics = showTypeParameters(signature.getDeclaration().typeParameters);
    const parameters = signature.parameters.map(showParameter).join(", ");
    return `${generics}(${parameters}) => ${show(signature.getReturnType())}`;
  });
}

function showParameter(parameter: ts.Symbol): string {
  const declaration = parameter.valueDeclaration as ts.ParameterDeclaration;
  const name = ts.isIdentifier(declaration.name) ? parameter.name : "options";
  const rest = declaration.dotDotDotToken ? "..." : "";
  const optional = checker.isOptionalParameter(declaration) ? "?" : "";
  return `${rest}${name}${optional}: ${show(checker.getTypeOfSymbol(parameter))}`;
}

function showTypeParameters(parameters: readonly ts.TypeParameterDeclaration[] = []): string {
  const clause = (word: string, node?: ts.TypeNode) =>
    node ? ` ${word} ${show(checker.getTypeFromTypeNode(node))}` : "";
  return angled(
    parameters.map((each) => each.name.text + clause("extends", each.constraint) + clause("=", each.default)),
  );
}

function angled(types: readonly string[]): string {
  return types.length > 0 ? `<${types.join(", ")}>` : "";
}

function block(members: readonly string[]): string {
  return `{${indented(members)}}`;
}

function indented(lines: readonly string[]): string {
  return `\n${lines.join("\n").replace(/^/gm, "  ")}\n`;
}
