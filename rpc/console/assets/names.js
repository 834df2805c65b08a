// The server selects and totals by name. These functions are for lists that the browser groups itself, and follow package lease/names.

/** foldName returns the spelling that a name has in common with all its other letter cases. @param {string} name */
export const foldName = (name) => name.toLowerCase();

/** parseUser divides a login of the form DOMAIN\name or name@domain. @param {string} login */
function parseUser(login) {
  const [, prefix = '', short = '', suffix = ''] = /^(?:(.*)\\)?([^@]*)(?:@(.*))?$/s.exec(foldName(login)) ?? [];
  const domain = suffix || prefix;
  return short && domain ? { short, domain } : { short: foldName(login), domain: '' };
}

/** sameUser reports whether two reported logins can mean the same user. @param {string} x @param {string} y */
export function sameUser(x, y) {
  const [a, b] = [parseUser(x), parseUser(y)];
  return a.short === b.short && (a.domain === b.domain || !a.domain || !b.domain);
}
