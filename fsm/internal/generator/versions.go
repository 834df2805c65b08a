package generator

import (
	"slices"

	"github.com/seatkeeper/seatkeeper/fsm"
	"github.com/seatkeeper/seatkeeper/lease"
)

// forVersion removes from a command what a log version does not support. It returns false if a leader still could
// not propose the command.
func forVersion(cmd lease.Command, version uint32) (lease.Command, bool) {
	if install, ok := cmd.(lease.InstallLicense); ok && version < 8 {
		cmd = editLines(install, func(e *lease.Entitlement) { e.NamedUsers = false })
	}
	if checkout, ok := cmd.(lease.Checkout); ok && version < 6 {
		checkout.UserVerified = false
		cmd = checkout
	}
	if apply, ok := cmd.(lease.ApplyPolicy); ok && version < 6 {
		apply.Policy.Text = ""
		cmd = apply
	}
	if version < 5 {
		cmd = beforeVersion5(cmd)
	}
	if version < 4 {
		cmd = beforeVersion4(cmd)
	}
	if install, ok := cmd.(lease.InstallLicense); ok && version < 2 {
		install.Licence.Customer = ""
		cmd = editLines(install, func(e *lease.Entitlement) { e.Share.Total = 0 })
	}
	encoded, err := fsm.EncodeCommand(cmd)
	return cmd, err == nil && encoded.Needs() <= version
}

func beforeVersion5(cmd lease.Command) lease.Command {
	switch c := cmd.(type) {
	case lease.Checkout:
		c.Items = acceptingAnyLicense(c.Items)
		return c
	case lease.Borrow:
		c.Item.Accept = lease.Accept{}
		return c
	case lease.MakeBooking:
		c.Items = acceptingAnyLicense(c.Items)
		c.Job = lease.Job{}
		return c
	case lease.HoldBooking:
		c.MakeBooking = beforeVersion5(c.MakeBooking).(lease.MakeBooking)
		c.Shrink = false
		return c
	case lease.InstallLicense:
		c.Licence.Final = false
		return editLines(c, func(e *lease.Entitlement) {
			e.MaxLeaseTime = 0
			e.NoBorrowReclaim = false
			e.EndAtExpiry = false
		})
	}
	return cmd
}

func beforeVersion4(cmd lease.Command) lease.Command {
	switch c := cmd.(type) {
	case lease.InstallLicense:
		c.By = ""
		return editLines(c, func(e *lease.Entitlement) { e.Attributes = nil })
	case lease.RemoveLicense:
		c.By = ""
		return c
	case lease.ApplyPolicy:
		c.By = ""
		c.Policy.FoldCaseOf = nil
		c.Policy.Groups = slices.Clone(c.Policy.Groups)
		for i := range c.Policy.Groups {
			c.Policy.Groups[i].Vendor = ""
		}
		c.Policy.Rules = slices.Clone(c.Policy.Rules)
		for i := range c.Policy.Rules {
			c.Policy.Rules[i].Vendor = ""
			c.Policy.Rules[i].Per = lease.Everybody
		}
		return c
	case lease.HoldBooking:
		return c.MakeBooking
	}
	return cmd
}

func acceptingAnyLicense(items []lease.Item) []lease.Item {
	items = slices.Clone(items)
	for i := range items {
		items[i].Accept = lease.Accept{}
	}
	return items
}

func editLines(cmd lease.InstallLicense, edit func(*lease.Entitlement)) lease.InstallLicense {
	cmd.Licence.Entitlements = slices.Clone(cmd.Licence.Entitlements)
	for i := range cmd.Licence.Entitlements {
		edit(&cmd.Licence.Entitlements[i])
	}
	return cmd
}
