-- Dates are Unix milliseconds. The columns match the messages in history.proto, which describes them.

-- One row of JSON that says which ranges of the log the database covers.
CREATE TABLE state (id INTEGER PRIMARY KEY, json TEXT NOT NULL);

-- One row of JSON for each import of a debug log. Its leases and denials have the negated ID as their log_index.
CREATE TABLE logs (id INTEGER PRIMARY KEY, json TEXT NOT NULL);

-- Pools and holders are stored once. The ID is a hash of the other columns, so it needs no index. A row is deleted
-- when all records of its stream up to used_until have been deleted.
CREATE TABLE pools (
  id INTEGER PRIMARY KEY, stream INTEGER, used_until INTEGER, size INTEGER,
  tenant TEXT, vendor TEXT, feature TEXT, version TEXT, license TEXT, paid_by TEXT, paid_by_version TEXT,
  mirror TEXT, server TEXT, polled INTEGER
);
CREATE INDEX pools_by_age ON pools (stream, used_until);

-- The lists of groups are JSON arrays. The last four columns are unused, and remain because the format is fixed.
CREATE TABLE holders (
  id INTEGER PRIMARY KEY, stream INTEGER, used_until INTEGER, size INTEGER,
  user TEXT, host TEXT, project TEXT, display TEXT, ip TEXT, vendor_defined TEXT, groups TEXT, host_groups TEXT,
  ignore_case INTEGER, user_key TEXT, host_key TEXT, project_key TEXT
);
CREATE INDEX holders_by_age ON holders (stream, used_until);

CREATE TABLE leases (
  date INTEGER, log_index INTEGER, id INTEGER, ending INTEGER, pool INTEGER, holder INTEGER, start INTEGER,
  duration INTEGER, reason INTEGER, count INTEGER, shared_seat INTEGER, shared_payment INTEGER, drawn INTEGER,
  overdraft INTEGER, wait INTEGER, session BLOB, instance_id TEXT,
  PRIMARY KEY (date, log_index, id)
) WITHOUT ROWID;
CREATE INDEX cuts ON leases (date) WHERE ending = 2;

CREATE TABLE denials (
  date INTEGER, log_index INTEGER, event INTEGER, pool INTEGER, holder INTEGER, count INTEGER, drawn INTEGER, reason TEXT,
  final INTEGER, queued INTEGER, wait INTEGER, session BLOB, instance_id TEXT, decided INTEGER, retry INTEGER, served INTEGER,
  capped INTEGER,
  PRIMARY KEY (date, log_index, event)
) WITHOUT ROWID;

CREATE TABLE capacities (date INTEGER, log_index INTEGER, pool INTEGER, seats INTEGER, PRIMARY KEY (date, log_index, pool)) WITHOUT ROWID;

CREATE TABLE pollings (date INTEGER, log_index INTEGER, pool INTEGER, state INTEGER, PRIMARY KEY (date, log_index, pool)) WITHOUT ROWID;

CREATE TABLE outages (date INTEGER, log_index INTEGER, until INTEGER, PRIMARY KEY (date, log_index)) WITHOUT ROWID;

-- The data is a Summary message.
CREATE TABLE summaries (day INTEGER, part INTEGER, lacking INTEGER, data BLOB, UNIQUE (day, part));
