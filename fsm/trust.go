package fsm

import (
	logv1 "github.com/seatkeeper/seatkeeper/fsm/proto/seatkeeper/log/v1"
	"github.com/seatkeeper/seatkeeper/lease"
)

func toTrustKey(c lease.TrustKey) *logv1.TrustKey {
	return &logv1.TrustKey{Key: c.Key, Remove: c.Remove, By: c.By}
}

func fromTrustKey(x *logv1.TrustKey) lease.TrustKey {
	return lease.TrustKey{Key: x.GetKey(), Remove: x.GetRemove(), By: x.GetBy()}
}

func trustedKeyRecord(key string) *logv1.SnapshotRecord {
	return &logv1.SnapshotRecord{Kind: &logv1.SnapshotRecord_TrustedKey{TrustedKey: &logv1.TrustedKeyRecord{Key: key}}}
}

func auditTrust(c lease.TrustKey) AuditCommand {
	if c.Remove {
		return AuditCommand{Kind: "untrust_key", VendorKey: c.Key, By: c.By}
	}
	return AuditCommand{Kind: "trust_key", VendorKey: c.Key, By: c.By}
}
