/**
 * Reads the types of modules' exports from the compiler, as a graph that can be stored as JSON.
 * `type-breaks.ts` compares two such graphs.
 *
 * A type of another package is known only by its name and arguments. A type that depends on a type
 * parameter in a way that the compiler can't resolve, such as a conditional type, is known by its text.
 */
import { SyntaxKind } from "typescript/ast";
import type { Node, ParameterDeclaration, TypeParameterDeclaration } from "typescript/ast";
import { API, ObjectFlags, SignatureKind, SymbolFlags, TypeFormatFlags } from "typescript/sync";
import type { Checker, Signature, Symbol as TypeSymbol, TupleType, Type } from "typescript/sync";

/** A position in `TypeGraph.shapes`. */
export type ShapeId = number;

/** A property or a parameter. */
export interface Slot {
  readonly name: string;
  readonly type: ShapeId;
  readonly isOptional: boolean;
}

export interface Call {
  /** The type parameters, each with its constraint. One that has a default is optional. */
  readonly generics: readonly Slot[];
  readonly parameters: readonly Slot[];
  readonly result: ShapeId;
}

export interface ObjectShape {
  readonly kind: "object";
  /** The name is empty for a type that is written in place. */
  readonly name: string;
  /** Whether a program gets its values only from the package, and so never implements the type. */
  readonly isClass: boolean;
  readonly properties: readonly Slot[];
  readonly calls: readonly Call[];
  readonly constructors: readonly Call[];
}

export type Shape =
  | ObjectShape
  | { readonly kind: "text"; readonly name: string }
  | { readonly kind: "literal"; readonly name: string; readonly base: string }
  | { readonly kind: "union"; readonly name: string; readonly members: readonly ShapeId[] }
  /** The first part is a generic type, and the others are its arguments. */
  | { readonly kind: "applied"; readonly name: string; readonly parts: readonly ShapeId[] };

export interface TypeGraph {
  /** The keys of `values` and `types` are `MODULE NAME`. A class is in both. */
  readonly values: Record<string, ShapeId>;
  readonly types: Record<string, ShapeId>;
  readonly shapes: Shape[];
}

export interface TypedModule {
  readonly name: string;
  readonly file: string;
  /** The path of the `tsconfig.json` that the file belongs to. */
  readonly project: string;
}

/** This bounds the expansion of a recursive generic type. The package has a few thousand shapes. */
const SHAPES_MAX = 50_000;

const FULL_TEXT: TypeFormatFlags = TypeFormatFlags.NoTruncation | TypeFormatFlags.InTypeAlias;

/** `internals` are the names of types whose members are left out. */
export function readTypes(
  modules: readonly TypedModule[],
  internals: ReadonlySet<string> = new Set(),
): TypeGraph {
  const graph: TypeGraph = { values: {}, types: {}, shapes: [] };
  const openProjects = [...new Set(modules.map(({ project }) => project))];
  const compiler = new API();
  try {
    const snapshot = compiler.createSnapshot({ openProjects });
    for (const path of openProjects) {
      const { checker, program } = found(snapshot.getConfiguredProject(path), path);
      const reader = new TypeReader(checker, graph, internals);
      for (const { name, file } of modules.filter(({ project }) => project === path)) {
        const source = found(program.getSourceFile(file), file);
        reader.addModule(name, found(checker.getSymbolAtLocation(source), file));
      }
    }
  } finally {
    compiler.close();
  }
  return graph;
}

/** Adds the types of one project to a graph, each of them once. */
class TypeReader {
  readonly #checker: Checker;
  readonly #graph: TypeGraph;
  readonly #internals: ReadonlySet<string>;
  readonly #ids = new Map<Type, ShapeId>();

  constructor(checker: Checker, graph: TypeGraph, internals: ReadonlySet<string>) {
    this.#checker = checker;
    this.#graph = graph;
    this.#internals = internals;
  }

  addModule(name: string, module: TypeSymbol): void {
    const checker = this.#checker;
    for (const value of checker.getPropertiesOfType(this.#typeOf(module))) {
      this.#graph.values[`${name} ${value.name}`] = this.#add(this.#typeOf(value));
    }
    for (const exported of checker.getExportsOfModule(module)) {
      const isAlias = (exported.flags & SymbolFlags.Alias) !== 0;
      const symbol = isAlias ? checker.getAliasedSymbol(exported) : exported;
      if ((symbol.flags & SymbolFlags.Type) === 0) continue;
      const type = checker.getDeclaredTypeOfSymbol(symbol);
      this.#graph.types[`${name} ${exported.name}`] = this.#add(type);
    }
  }

  #typeOf(symbol: TypeSymbol): Type {
    return found(this.#checker.getTypeOfSymbol(symbol), symbol.name);
  }

  #add(type: Type): ShapeId {
    const known = this.#ids.get(type);
    if (known !== undefined) return known;
    // The id is taken first, because a type may refer to itself.
    const id = this.#addText("");
    this.#ids.set(type, id);
    this.#graph.shapes[id] = this.#shapeOf(type);
    return id;
  }

  #addText(name: string): ShapeId {
    const { shapes } = this.#graph;
    if (shapes.length >= SHAPES_MAX) throw new Error("a recursive type expands without end");
    shapes.push({ kind: "text", name });
    return shapes.length - 1;
  }

  #shapeOf(type: Type): Shape {
    const checker = this.#checker;
    const symbol = type.getSymbol();
    const isNamed = ((symbol?.flags ?? 0) & (SymbolFlags.Class | SymbolFlags.Interface)) !== 0;
    const name = isNamed ? (symbol?.name ?? "") : aliasOf(type);
    if (this.#internals.has(name)) return { kind: "text", name: "an internal type" };
    if (type.isUnionType()) {
      return { kind: "union", name, members: type.getTypes().map((each) => this.#add(each)) };
    }
    if (type.isLiteralType()) {
      const base = found(checker.getBaseTypeOfLiteralType(type), "a literal's base");
      return { kind: "literal", name: this.#textOf(type), base: this.#textOf(base) };
    }
    if (type.isTypeReference() && type.getTarget() !== type) {
      const parts = [type.getTarget(), ...checker.getTypeArguments(type)];
      return { kind: "applied", name, parts: parts.map((each) => this.#add(each)) };
    }
    if (type.isTupleTypeTarget()) return { kind: "text", name: tupleName(type) };
    if (isNamed && symbol !== undefined && isForeign(symbol)) return { kind: "text", name };
    if (!this.#hasKnownMembers(type)) return { kind: "text", name: this.#textOf(type) };
    return {
      kind: "object",
      name,
      isClass: ((symbol?.flags ?? 0) & SymbolFlags.Class) !== 0,
      properties: this.#propertiesOf(type),
      calls: this.#callsOf(type, SignatureKind.Call),
      constructors: this.#callsOf(type, SignatureKind.Construct),
    };
  }

  #textOf(type: Type): string {
    return this.#checker.typeToString(type, undefined, FULL_TEXT);
  }

  #hasKnownMembers(type: Type): boolean {
    if (type.isIntersectionType())
      return type.getTypes().every((each) => this.#hasKnownMembers(each));
    if (!type.isObjectType()) return false;
    const isMapped = (type.objectFlags & ObjectFlags.Mapped) !== 0;
    // A mapped type over a type parameter prints as `{ [Key in keyof T]: ... }`.
    return !isMapped || !/^\{ (-?readonly )?\[\w+ in /.test(this.#textOf(type));
  }

  /** Whether the build leaves the property out of the published declarations. */
  #isStripped(property: TypeSymbol): boolean {
    if (isForeign(property)) return false;
    return property.getJsDocTags(this.#checker).some(({ name }) => name === "internal");
  }

  #propertiesOf(type: Type): Slot[] {
    const properties = this.#checker
      .getPropertiesOfType(type)
      .filter((each) => isPublic(each) && !this.#isStripped(each));
    const named = properties.map((property) => ({
      // The name of a symbol, such as `__@dispose@12`, ends with a number that varies.
      name: property.name.replace(/^__@(\w+)@\d+$/, "[$1]"),
      type: isForeign(property) ? this.#addText("inherited") : this.#add(this.#typeOf(property)),
      isOptional: (property.flags & SymbolFlags.Optional) !== 0,
    }));
    const indexed = this.#checker.getIndexInfosOfType(type).map(({ keyType, valueType }) => ({
      name: `[${this.#textOf(keyType)}]`,
      type: this.#add(valueType),
      isOptional: true,
    }));
    return [...named, ...indexed];
  }

  #callsOf(type: Type, kind: SignatureKind): Call[] {
    const signatures = this.#checker.getSignaturesOfType(type, kind);
    return signatures
      .filter(({ declaration }) => !isPrivate(declaration?.resolve()))
      .map((signature) => this.#callOf(signature));
  }

  #callOf(signature: Signature): Call {
    const checker = this.#checker;
    const generics = signature.getTypeParameters().map((generic) => {
      const declaration = generic.getSymbol()?.declarations[0]?.resolve() as
        | TypeParameterDeclaration
        | undefined;
      return {
        name: this.#textOf(generic),
        type: this.#add(checker.getConstraintOfTypeParameter(generic) ?? checker.getUnknownType()),
        isOptional: declaration?.defaultType !== undefined,
      };
    });
    const parameters = signature.getParameters().map((parameter) => {
      const declaration = parameter.valueDeclaration?.resolve() as ParameterDeclaration | undefined;
      const mark =
        declaration?.questionToken ?? declaration?.initializer ?? declaration?.dotDotDotToken;
      return {
        name: declaration?.dotDotDotToken === undefined ? parameter.name : `...${parameter.name}`,
        type: this.#add(this.#typeOf(parameter)),
        isOptional: mark !== undefined,
      };
    });
    const result = found(checker.getReturnTypeOfSignature(signature), "a result");
    return { generics, parameters, result: this.#add(result) };
  }
}

/** Whether another package declares the symbol, or the hand-written list of the platform's globals. */
function isForeign({ declarations }: TypeSymbol): boolean {
  return declarations.some(({ path }) => /\/node_modules\/|\/(platform|react)\.d\.ts$/.test(path));
}

/** The flags say which elements are optional. */
function tupleName({ elementFlags }: TupleType): string {
  return `a tuple (${elementFlags.join()})`;
}

/** An alias of another package, such as `Pick`, would tell the reader of a message nothing. */
function aliasOf(type: Type): string {
  const alias = type.getAliasSymbol();
  return alias === undefined || isForeign(alias) ? "" : alias.name;
}

function isPublic(property: TypeSymbol): boolean {
  if (property.name.includes("#") || property.name === "prototype") return false;
  return isForeign(property) || !isPrivate(property.valueDeclaration?.resolve());
}

function isPrivate(declaration: Node | undefined): boolean {
  const { modifiers = [] } = (declaration ?? {}) as { modifiers?: readonly Node[] };
  return modifiers.some(({ kind }) => kind === SyntaxKind.PrivateKeyword);
}

function found<T>(value: T | undefined, what: string): T {
  if (value === undefined) throw new Error(`the compiler doesn't know ${what}`);
  return value;
}
