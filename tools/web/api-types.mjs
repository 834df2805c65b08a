// Generates TypeScript types for the JSON API, so that the dashboard can be checked against the .proto files.
// It reads the proto descriptors as JSON from stdin. Its only argument is the file that defines the HTTP routes.
import { readFileSync } from 'node:fs';

const files = JSON.parse(readFileSync(0, 'utf8')).file.filter((f) => f.package === 'seatkeeper.v1');
const shortName = (name) => name.split('.').at(-1);

function member(field, message) {
  if (message.nestedType?.some((nested) => nested.name === shortName(field.typeName ?? ''))) return `${field.name}: unknown;`;
  const kinds = { TYPE_MESSAGE: field.typeName && shortName(field.typeName), TYPE_BOOL: 'boolean' };
  const type = kinds[field.type] ?? (/32|DOUBLE|FLOAT/.test(field.type) ? 'number' : 'string');
  if (field.label === 'LABEL_REPEATED') return `${field.name}: ${type}[];`;
  if (field.oneofIndex !== undefined) return `${field.name}?: ${type};`;
  return `${field.name}: ${type}${field.type === 'TYPE_MESSAGE' ? ' | null' : ''};`;
}

const methods = new Map(files.flatMap((f) => f.service ?? []).flatMap((s) => s.method.map((m) => [`${s.name}.${m.name}`, m])));
const routes = { get: [], post: [], delete: [] };
for (const [, name, bindings] of readFileSync(process.argv[2], 'utf8').matchAll(/selector: seatkeeper\.v1\.([\w.]+)(.*)/g)) {
  const { inputType, outputType } = methods.get(name);
  for (const [, verb, path] of bindings.matchAll(/(get|post|delete): "?((?:\/[\w-]+)+)/g)) {
    routes[verb].push(`'${path}': { request: Partial<${shortName(inputType)}>, response: ${shortName(outputType)} };`);
  }
}

console.log([
  'declare namespace Api {',
  ...files.flatMap((f) => f.messageType ?? []).map((m) => `interface ${m.name} { ${(m.field ?? []).map((f) => member(f, m)).join(' ')} }`),
  ...Object.entries(routes).map(([verb, paths]) => `interface ${verb.toUpperCase()} { ${paths.join('\n')} }`),
  'type Call = `GET ${keyof GET}` | `POST ${keyof POST}` | `DELETE ${keyof DELETE}`;',
  '}',
].join('\n'));
