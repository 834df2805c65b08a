package lease

// During its grace days, a license line provides only the seats that have not been renewed by a line that has started.
// Otherwise a vendor who sends the renewal in advance would give away a second set of seats.

// graceSeats holds how many seats of each line of an entitlement are not renewed, in the order of eachLine. A suite has
// only the number for its own seats, which also decides whether its components are valid.
type graceSeats []int

// next returns what the entitlement's next line provides: the line with its remaining seats, and its status.
func (g *graceSeats) next(line *Entitlement, s Standing) (*Entitlement, Standing) {
	if len(*g) == 0 {
		return line, s
	}
	left := (*g)[0]
	if !line.Suite && !line.Draw.Suite {
		*g = (*g)[1:]
	}
	switch {
	case left == 0:
		return line, Expired
	case line.Uncounted || left >= line.Count:
		return line, s
	}
	rest := *line
	rest.Count = left
	rest.Overdraft = 0
	return &rest, s
}

// renewedInGrace returns the remaining seats of the entitlements that are in their grace days.
func (ld *Ledger) renewedInGrace(licenses []*License, superseded map[vendorFeature]Date) map[*Entitlement]graceSeats {
	if !ld.applies(renewalsEndGraceDays) {
		return nil
	}
	now := ld.Calendar()
	names := namesInGrace(licenses, now)
	if len(names) == 0 {
		return nil
	}
	byEdition := map[editionKey][]*termSeats{}
	inGrace := map[*Entitlement][]*termSeats{}
	for _, x := range licenses {
		for i := range x.Entitlements {
			e := &x.Entitlements[i]
			stands := standing(x, e, superseded, now)
			if !names[e.Feature] || stands == NotYet || stands == Superseded {
				continue
			}
			t := termOf(x, e, stands, nil)
			e.eachLine(func(line *Entitlement, pkg string) {
				if line.Draw.Suite {
					return
				}
				seats := new(ld.termSeatsOf(t, x, e, line, pkg))
				byEdition[seats.key.edition()] = append(byEdition[seats.key.edition()], seats)
				if t.standing == InGrace {
					inGrace[e] = append(inGrace[e], seats)
				}
			})
		}
	}
	notRenewed := map[*termSeats]int{}
	for _, terms := range byEdition { // the editions are independent, so the map order does not matter
		sortByStart(terms)
		matchRenewals(terms, func(old *termSeats, left int) { notRenewed[old] = left })
	}
	result := make(map[*Entitlement]graceSeats, len(inGrace))
	for e, lines := range inGrace {
		for _, line := range lines {
			result[e] = append(result[e], notRenewed[line])
		}
	}
	return result
}

// namesInGrace returns the features, packages and suites that have an entitlement in its grace days.
func namesInGrace(licenses []*License, now Date) map[string]bool {
	names := map[string]bool{}
	for _, x := range licenses {
		for i := range x.Entitlements {
			if e := &x.Entitlements[i]; e.StandingAt(now) == InGrace {
				names[e.Feature] = true
			}
		}
	}
	return names
}
