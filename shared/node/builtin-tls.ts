/** Node's TLS module, loaded on first use: loading it parses every trusted CA certificate, which an open agent never needs. */

export function loadTls(): typeof import('node:tls') {
  return process.getBuiltinModule('node:tls');
}
