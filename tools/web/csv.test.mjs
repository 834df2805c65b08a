// Checks the dashboard's CSV escaping against the cases that the command line's test also reads.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { asText } from '../../rpc/console/assets/csv.js';

const cases = JSON.parse(readFileSync(new URL('../../cmd/seatkeeper/internal/cli/testdata/csv-cases.json', import.meta.url), 'utf8'));

for (const { name, text } of cases) {
  test(JSON.stringify(name), () => assert.equal(asText(name), text));
}
