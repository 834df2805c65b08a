package lease

// drawPlan describes the license tokens or suite seats that will pay for one requested feature.
type drawPlan struct {
	pool  poolSlot // the paying pool, or 0 if the item costs nothing
	slot  drawSlot // the shared suite seats to use; if 0, they are looked up or taken when the lease is granted
	want  int      // the number of seats that the payment needs in total
	extra int      // the number of free seats to add to the payment
	// takesOver identifies lingering suite seats that the item reuses. Reusing the suite seats ends all lingering
	// leases that they pay for. freed is the lingering lease of the requested feature that ends when this item or an
	// earlier one reuses suite seats.
	takesOver drawSlot
	freed     leaseSlot
}

// planPayment chooses the pool of license tokens or suite seats that pays for an item, and checks that the request may
// take them. The left argument is how many seats or tokens the item may still take from its booking.
func (ld *Ledger) planPayment(p *plan, req *request, left int, earlier []plan) denial {
	x := ld.pools.At(p.pool)
	pay := func(payer poolSlot, draw drawSlot, have int) denial {
		cost := x.Draw.cost(p.item.Count)
		u := usage{pool: payer, seats: max(0, cost-have), reused: min(cost, have), pays: true}
		if draw != 0 {
			u.group = groupOfDraw(draw)
		}
		switch line := ld.bookedLine(p.booked); {
		case line == nil:
		case ld.paysInTokens(line, p.pool):
			if line.pool() != payer {
				left = 0
			}
			u.booked = p.takeBooked(left, u)
		case line.payer() == payer:
			u.booked = min(u.seats, x.Draw.cost(p.taken))
		}
		p.draw.pool, p.draw.want, p.draw.extra, p.uses[1] = payer, cost, u.seats, u
		return ld.admit(req, u, earlier)
	}
	if draw := ld.reusedDraw(p); draw != 0 {
		d := ld.draws.At(draw)
		return pay(d.Pool, draw, len(d.Seats))
	}
	if payer := ld.bookedPayerOf(p); payer != 0 {
		return pay(payer, 0, 0)
	}
	payers := ld.acceptedPayers(x, p.item.Accept)
	for i := 0; x.Draw.Suite && i < len(payers); i++ {
		found, refusal := ld.findDrawFor(payers[i], req.slot, req.who.Principal, earlier)
		if refusal != nil {
			return denial{Refusal: refusal}
		}
		if have := ld.covered(found.group.draw(), payers[i], earlier); have > 0 {
			if ld.shares(x.Share.By, req.who.Principal) { // unshared suite seats may be freed when the lingering lease ends
				p.draw.slot, p.replaces = found.group.draw(), found.replaces
			}
			return pay(payers[i], found.group.draw(), have)
		}
	}
	var best denial
	for _, payer := range payers {
		d := pay(payer, 0, 0)
		if d.Refusal == nil {
			return d
		}
		if preferTemporary(best.Refusal, d.Refusal) == d.Refusal {
			best = d
		}
	}
	if best.Refusal == nil {
		best.Refusal = notFree
	}
	return best
}

// reusedDraw returns the license tokens or suite seats that already pay for the seats that an item reuses, or 0. To
// find suite seats that the session already has or can share, use findDrawFor.
func (ld *Ledger) reusedDraw(p *plan) drawSlot {
	switch {
	case ld.pools.At(p.pool).Draw.Suite:
		return p.draw.takesOver
	case p.charge != 0:
		return ld.drawOf(p.charge)
	case p.lingers != 0:
		return ld.drawOf(ld.leases.At(p.lingers).Charge)
	}
	return 0
}
