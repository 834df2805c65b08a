package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/seatkeeper/seatkeeper/lease"
	"github.com/seatkeeper/seatkeeper/lease/access"
	"github.com/seatkeeper/seatkeeper/rpc/apierror"
	"github.com/seatkeeper/seatkeeper/rpc/auth"
)

// complete adds the generated routes to the base document, and then the server's roles and error responses.
func (d *document) complete(generated *swagger) error {
	if err := (&converter{generated, d, map[string]usage{}}).convert(); err != nil {
		return err
	}
	if err := d.describeErrors(); err != nil {
		return err
	}
	for _, p := range d.Paths {
		for _, m := range p.value {
			op := m.value
			for _, status := range d.errorStatuses(m.key, op) {
				op.Responses[strconv.Itoa(status)] = &response{Ref: "#/components/responses/" + responseName(status)}
			}
			if err := op.describeAccess(); err != nil {
				return fmt.Errorf("%s %s: %w", m.key, p.key, err)
			}
		}
	}
	return nil
}

func (op *operation) describeAccess() error {
	rule, known := auth.Rules[op.AuthRule]
	switch {
	case op.AuthRule == "" || rule.Open:
		op.Security = json.RawMessage("[]")
	case !known:
		return fmt.Errorf("auth.Rules has no rule for %s", op.AuthRule)
	default:
		for _, role := range append(slices.Clone(rule.Roles), access.Admin) {
			op.Roles = append(op.Roles, role.String())
		}
		text := "Roles: " + strings.Join(op.Roles, ", ") + "."
		if rule.Releases {
			text += " A small request with the session's secret or the borrow token needs no valid access token."
		}
		if rule.Clients != 0 {
			op.OwnRecords = true
			text += " A client's access token that is scoped to a user can read that user's records."
		}
		if rule.Clients == auth.Holders {
			text += " With `access.show_holders`, every client can read those of all users."
		}
		if op.ClusterWide = rule.Wide; rule.Wide {
			text += " The access token must not be scoped to a tenant."
		}
		if rule.Delegated {
			text += " A manager is exempt from that, and can reach only the access tokens that it may create."
		}
		if rule.Allows(access.Vendor) && rule.Vendor == auth.AllVendors {
			text += " The access token must not be bound to a vendor."
		}
		op.Description = paragraphs(op.Description, text)
	}
	op.AuthRule = ""
	return nil
}

// errorStatuses returns the statuses with which an operation can respond with a Problem.
func (d *document) errorStatuses(method string, op *operation) []int {
	statuses := []int{http.StatusForbidden} // the cross-site and host name checks apply to every route
	if op.AuthRule != "" {
		statuses = append(statuses, http.StatusTemporaryRedirect, http.StatusBadRequest, http.StatusUnauthorized,
			http.StatusNotFound, http.StatusConflict, http.StatusTooManyRequests, http.StatusServiceUnavailable)
	}
	if method == "post" || method == "put" {
		statuses = append(statuses, http.StatusRequestEntityTooLarge)
	}
	if op.RequestBody != nil {
		statuses = append(statuses, http.StatusUnprocessableEntity)
		fields := d.Components.Schemas[op.RequestBody.Content[jsonType].Schema.target()].Properties
		if slices.ContainsFunc(fields, func(f entry[*schema]) bool { return f.key == "queue_ms" }) {
			statuses = append(statuses, http.StatusAccepted)
		}
	}
	return statuses
}

// describeErrors completes the shared responses with their body and the reasons that have their status.
func (d *document) describeErrors() error {
	reasons := map[int][]lease.Reason{ // the exceptions to apierror.Forms
		http.StatusTemporaryRedirect:     {apierror.NotLeader},
		http.StatusNotFound:              {lease.Invalid},
		http.StatusRequestEntityTooLarge: {lease.Invalid},
	}
	for reason, form := range apierror.Forms {
		reasons[form.HTTP] = append(reasons[form.HTTP], reason)
	}
	for _, status := range slices.Sorted(maps.Keys(reasons)) {
		r := d.sharedResponse(status)
		if r == nil {
			return fmt.Errorf("the base document needs the response %s for the reasons %v", responseName(status), reasons[status])
		}
		var names []string
		for _, reason := range slices.Sorted(slices.Values(reasons[status])) {
			names = append(names, "`"+string(reason)+"`")
		}
		r.Description += " Reasons: " + strings.Join(names, ", ") + "."
		r.Content = jsonContent(schemaRef("Problem"))
	}
	return nil
}

func (d *document) sharedResponse(status int) *response {
	for _, r := range d.Components.Responses {
		if r.key == responseName(status) {
			return r.value
		}
	}
	return nil
}

// responseName returns the name of a shared response, such as NotFound.
func responseName(status int) string { return strings.ReplaceAll(http.StatusText(status), " ", "") }
