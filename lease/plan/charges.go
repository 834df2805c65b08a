package plan

import "slices"

// charges counts the seats that leases use, counting a shared seat once. The zero value is ready to use.
type charges struct {
	seats   int
	members map[uint32][]int // seat counts of the leases that share each group of seats
}

// change records the start or end of a lease. The first argument identifies the lease's group of seats. Leases in the
// same group share their seats, so together they use as many seats as the largest lease.
func (c *charges) change(charge uint32, count int, begins bool) {
	if c.members == nil {
		c.members = map[uint32][]int{}
	}
	list := c.members[charge]
	before := largest(list)
	if begins {
		list = append(list, count)
	} else if i := slices.Index(list, count); i >= 0 {
		list = slices.Delete(list, i, i+1)
	}
	if len(list) == 0 {
		delete(c.members, charge)
	} else {
		c.members[charge] = list
	}
	c.seats += largest(list) - before
}

func largest(list []int) (n int) {
	for _, x := range list {
		n = max(n, x)
	}
	return n
}
