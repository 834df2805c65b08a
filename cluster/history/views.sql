-- The views and tables that the manual documents for a copy of the database. Times are RFC 3339 text in UTC.

CREATE TABLE end_reasons (id INTEGER PRIMARY KEY, name TEXT);

-- The spellings of users, hosts and projects that the views replace.
CREATE TABLE spellings (kind TEXT, tenant TEXT, spelling TEXT, name TEXT, PRIMARY KEY (kind, tenant, spelling)) WITHOUT ROWID;

CREATE VIEW ended_leases AS SELECT
  strftime('%Y-%m-%dT%H:%M:%fZ', l.start / 1000.0, 'unixepoch') AS started,
  strftime('%Y-%m-%dT%H:%M:%fZ', l.date / 1000.0, 'unixepoch') AS ended,
  l.date AS ended_ms, l.duration / 1000.0 AS seconds, r.name AS reason, iif(l.log_index < 0, NULL, l.id) AS lease_id,
  p.tenant, p.vendor, p.feature, p.version, p.license, l.count AS seats,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('user', p.tenant, h.user)), h.user) AS user,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('host', p.tenant, h.host)), h.host) AS host,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('project', p.tenant, h.project)), h.project) AS project,
  h.groups AS user_groups, h.host_groups, l.instance_id,
  nullif(l.shared_seat, 0) AS shared_seat, nullif(p.paid_by, '') AS paid_by, l.drawn, l.overdraft, l.wait / 1000.0 AS wait_seconds
FROM leases l JOIN pools p ON p.id = l.pool JOIN holders h ON h.id = l.holder LEFT JOIN end_reasons r ON r.id = l.reason
WHERE l.ending = 0 AND NOT EXISTS (SELECT 1 FROM booked_leases b WHERE (b.date, b.log_index, b.id) = (l.date, l.log_index, l.id) AND b.booking);

CREATE VIEW denied_attempts AS SELECT
  strftime('%Y-%m-%dT%H:%M:%fZ', d.date / 1000.0, 'unixepoch') AS time, d.date AS time_ms, d.reason,
  iif(d.decided, NOT d.retry AND d.served = 0, NULL) AS true_denial, iif(d.decided, d.retry, NULL) AS retry,
  p.tenant, p.vendor, p.feature, p.version, d.count AS seats,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('user', p.tenant, h.user)), h.user) AS user,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('host', p.tenant, h.host)), h.host) AS host,
  coalesce((SELECT name FROM spellings s WHERE (s.kind, s.tenant, s.spelling) = ('project', p.tenant, h.project)), h.project) AS project,
  h.groups AS user_groups, d.instance_id, r.rule
FROM denials d JOIN pools p ON p.id = d.pool JOIN holders h ON h.id = d.holder LEFT JOIN denial_rules r USING (date, log_index, event)
WHERE d.queued = 0 AND d.reason != 'not_stored';

CREATE TABLE daily_usage (
  grouped_by TEXT, day TEXT, tenant TEXT, vendor TEXT, feature TEXT, name TEXT,
  checkouts INTEGER, seat_hours REAL, peak INTEGER, true_denials INTEGER, denied_attempts INTEGER,
  PRIMARY KEY (grouped_by, day, tenant, vendor, feature, name)
) WITHOUT ROWID;

CREATE TABLE concurrency (
  time TEXT, tenant TEXT, vendor TEXT, feature TEXT, peak INTEGER, mean REAL, licensed INTEGER,
  PRIMARY KEY (time, tenant, vendor, feature)
) WITHOUT ROWID;

CREATE TABLE daily_capacity (
  day TEXT, tenant TEXT, vendor TEXT, feature TEXT, licensed INTEGER, hours_at_capacity REAL,
  PRIMARY KEY (day, tenant, vendor, feature)
) WITHOUT ROWID;

CREATE TABLE gaps (started TEXT, ended TEXT, reason TEXT, denials_only INTEGER);

CREATE TABLE external_gaps (started TEXT, ended TEXT, tenant TEXT, vendor TEXT, feature TEXT, server TEXT, stale INTEGER);
