package fsm

import (
	"bytes"
	"encoding/json"
	"slices"

	"github.com/seatkeeper/seatkeeper/lease"
)

// bulkyKinds are the commands whose content can take hundreds of kilobytes in the audit log.
var bulkyKinds = []string{"apply_policy", "install_licence", "set_prices", "set_products", "update_mirror", "reserve_for_mirror", "record_log_imports"}

// omitIneffective removes the content of a bulky command that changed nothing, which a caller could repeat without limit.
func (a *AuditCommand) omitIneffective(r *lease.Reply) {
	switch {
	case r.Refusal != nil && slices.Contains(bulkyKinds, a.Kind):
		a.omitContent("refused")
	case r.PolicySame:
		a.omitContent("unchanged")
	}
}

func (a *AuditCommand) omitContent(why string) {
	a.Omitted = why
	a.Policy = nil
	a.Prices = nil
	a.Products = nil
	a.LogImports = nil
	if a.License != nil {
		a.License.Entitlements = nil
	}
	if a.Mirror != nil {
		a.Mirror.Pools = nil
	}
}

// AuditOutline returns an entry of the audit log without the content of its bulky commands, and whether the entry had
// already omitted some. Earlier releases never omit content, so their entries must be compared by outline.
func AuditOutline(entry []byte) (outline []byte, omits bool) {
	var e AuditEntry
	bulky := slices.ContainsFunc(bulkyKinds, func(kind string) bool { return bytes.Contains(entry, []byte(kind)) })
	if !bulky || json.Unmarshal(entry, &e) != nil {
		return entry, false
	}
	for i := range e.Commands {
		omits = omits || e.Commands[i].Omitted != ""
		e.Commands[i].omitContent("")
	}
	outline, _ = json.Marshal(e) // cannot fail for plain data
	return outline, omits
}
