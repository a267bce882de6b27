/** Masks the parts of a command's output that differ between two runs of the same build. */

type Mask = (text: string) => string;

const hide =
  (pattern: RegExp): Mask =>
  (text) =>
    text.replace(pattern, '…');
const drop =
  (pattern: RegExp): Mask =>
  (text) =>
    text.replace(pattern, '');
/** Column widths depend on the numbers. */
const hideNumbers: Mask = (text) => text.replace(/\d+(\.\d+)?(K?B)?/g, '…').replace(/ +/g, ' ');
const sortLines: Mask = (text) => text.split('\n').sort().join('\n');

const EVERYWHERE: readonly Mask[] = [
  hide(/[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g),
  hide(/\b([0-9a-f]{2}:){3,}[0-9a-f]{2}/g),
  hide(/(\d{4}-\d\d-\d\d[T ]|\w+day, \S+ )?\d\d:\d\d:\d\d(\.\d+)?/g),
  hide(/(?<=(index|term|SerialNumber)"?:? *)\d+/gi),
  hide(/-----BEGIN.*?-----END/gs),
];

/** By a pattern for the command or example. */
const SPECIFIC: readonly (readonly [RegExp, ...Mask[]])[] = [
  [/^version/, hide(/\b0\.\d+\.\d+/g)],
  [/^keygen/, hide(/^\S{43}=/g)],
  [/^catalog nodes$/, hide(/\b[0-9a-f]{8}\b/g)],
  [/^acl (policy|token) list|^keyring -list/, sortLines],
  [/^info|^operator raft (list-peers|recover)/, hideNumbers],
  [/kv (versions|rollback)/, hide(/^\d+ +|(?<=version )\d+/gm)],
  // The lowercase tables and the files are those of the storage format.
  [/^snapshot inspect/, drop(/^ ([a-z]|Coordinate).*\n/gm), hideNumbers, sortLines],
  [/^operator storage check/, drop(/^(\S*\/|manifest ).* sound .*\n/gm), hideNumbers],
  [/^operator move/, hide(/\b[0-9a-f]{16}\b/g)],
  [/doctor/, hide(/(?<=backup that loaded is |"AgeSeconds": )\S+/g)],
  // A loaded machine adds findings.
  [/^! doctor/, drop(/^(slow-disk|clocks-differ|late-gossip).*\n.*\n/gm)],
  [/^! doctor -format/, drop(/,\s*\{\s*"Name": "(slow-disk|clocks-differ|late-gossip)[^}]*\}/g)],
  [/consumers/, drop(/^Lookups at .*\n|(?<="Gaps":\[)[^\]]*/gm), hide(/\(.* ago\)/g)],
  [/^dig /m, hide(/(?<=id: |Query time: |WHEN: ).*/g), hide(/(?<=hostmaster\.consul\. )\d+/g), sortLines],
  // The first probe starts after a random delay.
  [/health\/checks\//, hide(/(?<="(Status|Output)": ).*/g)],
  [/pprof\/cmdline/, hide(/^.*(?=\/packaging\/)/g)],
  // It grows with the API. `npm run surface` checks that nothing is removed.
  [/openapi\.json/, hide(/"tags":.*/gs)],
];

export function masked(input: string, output: string): string {
  const specific = SPECIFIC.flatMap(([pattern, ...masks]) => (pattern.test(input) ? masks : []));
  return [...EVERYWHERE, ...specific].reduce((text, mask) => mask(text), output);
}
